package profiles

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/strictyaml"
)

// The drivers of the OpenMessaging Benchmark (OMB) for RocketMQ, by the last part of their driverClass.
const (
	ombRemoting = "RocketMQBenchmarkDriver"
	ombGRPC     = "RocketMQ5BenchmarkDriver"
)

// The defaults of Java's remoting producer.
const (
	ombCompressFrom = 4096                  // compressMsgBodyOverHowmuch
	ombLinger       = 10 * time.Millisecond // batchMaxDelayMs
)

var notInName = regexp.MustCompile(`[^A-Za-z0-9_]+`)

// ombDecoder reads a driver file of OMB (Java: RocketMQClientConfig, RocketMQClient5Config) into an external profile.
type ombDecoder struct {
	*decoder
	root *yamlNode
	used []string // the keys that were honoured
}

// markUsed returns key, and records that it is honoured.
func (d *ombDecoder) markUsed(key string) string {
	d.used = append(d.used, key)
	return key
}

func (d *ombDecoder) textOf(key string) string { return d.LenientText(d.root, d.markUsed(key)) }

// countOf returns the number under key, which must be between 1 and maximum, or def.
func (d *ombDecoder) countOf(key string, def, maximum int) int {
	v := d.LenientNumber(d.root, d.markUsed(key), float64(def))
	if v < 1 || v > float64(maximum) {
		d.failf(cmp.Or(d.root.Get(key), d.root), "%s: want a number from 1 to %d", key, maximum)
	}
	return int(v)
}

// decodeAddresses passes the value of a key to set, unless it is empty.
func (d *ombDecoder) decodeAddresses(key string, set func(string) error) {
	list := d.textOf(key)
	if list == "" {
		return
	}
	if err := set(list); err != nil {
		d.failf(d.root.Get(key), "%v", err)
	}
}

// credentialsOf returns a pair of credentials. Like OMB, it uses neither unless it has both.
func (d *ombDecoder) credentialsOf(accessKey, secretKey string) (name, secret string) {
	if d.LenientText(d.root, accessKey) == "" || d.LenientText(d.root, secretKey) == "" {
		return "", ""
	}
	return d.textOf(accessKey), d.textOf(secretKey)
}

func (d *ombDecoder) decode() {
	p := d.profile
	p.Kind = External
	p.Description = "a driver file of the OpenMessaging Benchmark"
	p.Name = cmp.Or(strings.Trim(notInName.ReplaceAllString(d.textOf("name"), "-"), "-_"), "omb")
	d.decodeAddresses("namesrvAddr", p.setNameServers)
	p.Cluster = d.textOf("clusterName")
	p.Access.AccessKey, p.Access.SecretKey = d.credentialsOf("accessKey", "secretKey")

	switch class := d.textOf("driverClass"); class[strings.LastIndexByte(class, '.')+1:] {
	case ombRemoting:
		d.decodeRemoting()
	case ombGRPC:
		d.decodeGRPC()
	default:
		d.Report(d.root.Get("driverClass").At, "", i18n.Sprintf("this file of the OpenMessaging Benchmark is not for RocketMQ: "+
			"want the driverClass %s or %s", ombRemoting, ombGRPC), i18n.None)
	}

	for _, e := range d.root.Entries {
		if e.Value.Kind != strictyaml.Null && !slices.Contains(d.used, e.Key) {
			p.Ignored = append(p.Ignored, i18n.Printable(e.Key))
		}
	}
}

func (d *ombDecoder) decodeRemoting() {
	p := d.profile
	if d.LenientBool(d.root, d.markUsed("autoBatch")) { // Java then sends every message in a batch, and does not compress batches
		p.Producers.Linger = ombLinger
	} else {
		p.Producers.CompressFrom = max(1, int(d.LenientNumber(d.root, d.markUsed("compressMsgBodyOverHowmuch"), ombCompressFrom)))
	}

	if d.LenientBool(d.root, d.markUsed("enableBackpressure")) {
		p.Producers.MaxInFlight = d.countOf("backpressureConcurrency", 1024, 1<<16)
	}

	for _, key := range []string{"vipChannelEnabled", "batchCQ"} {
		if !d.LenientBool(d.root, key) { // off is how rmqbench works
			d.markUsed(key)
		}
	}
}

func (d *ombDecoder) decodeGRPC() {
	p := d.profile
	d.decodeAddresses("grpcEndpoint", p.setEndpoints)
	if p.Endpoints == nil && d.ErrorCount() == 0 {
		d.failf(d.root, "%s needs grpcEndpoint, the HOST:PORT of a proxy", ombGRPC)
	}

	p.Protocol = GRPC
	p.AdminAccess.AccessKey, p.AdminAccess.SecretKey = d.credentialsOf("adminAccessKey", "adminSecretKey")
	if d.LenientBool(d.root, d.markUsed("sendDelayMsg")) {
		p.Producers.Delay = time.Duration(d.countOf("delayTimeInSec", 0, 3*24*3600)) * time.Second
	}
}
