package kafka

import (
	"context"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/target"
)

const requestTimeout = 2 * time.Second

type inspector struct {
	*adapter
	nodes  func() []target.Node
	voters int // the number of controllers, of which each node runs one; 0 if it is not known
}

func (a *adapter) Inspector(e target.Endpoints) target.Inspector {
	return inspector{adapter: a, nodes: e.Nodes, voters: e.ClusterSize}
}

func (in inspector) fetchMetadata(ctx context.Context) (kadm.Metadata, error) {
	var seeds []string
	for _, n := range in.nodes() {
		seeds = append(seeds, n.Address)
	}

	options := []kgo.Opt{
		kgo.SeedBrokers(seeds...),
		kgo.DialTLSConfig(in.Options.TLS),
		kgo.DisableClientMetrics(),
		kgo.DialTimeout(requestTimeout),
		kgo.RequestTimeoutOverhead(requestTimeout),
		kgo.RequestRetries(len(seeds)),
		kgo.RetryBackoffFn(func(int) time.Duration { return 0 }),
	}

	if user := (scram.Auth{User: in.Spec.Access.AccessKey, Pass: in.Spec.Access.SecretKey}); user.User != "" {
		all := []sasl.Mechanism{
			plain.Auth{User: user.User, Pass: user.Pass}.AsMechanism(), user.AsSha256Mechanism(), user.AsSha512Mechanism(),
		}
		chosen := slices.IndexFunc(all, func(m sasl.Mechanism) bool { return m.Name() == in.Spec.Client["sasl"] })
		options = append(options, kgo.SASL(all[max(0, chosen)]))
	}

	client, err := kgo.NewClient(options...)
	if err != nil {
		return kadm.Metadata{}, err
	}
	defer client.Close()

	return kadm.NewClient(client).Metadata(ctx)
}

// Roles lists the brokers that the controller regards as alive. One is in sync if it is so for all of its partitions
// and could be elected, for which a majority of the controllers has to remain without the master.
func (in inspector) Roles(ctx context.Context) (*target.Roles, error) {
	metadata, err := in.fetchMetadata(ctx)
	partitionsLed := map[int32]int{}
	behind := map[int32]bool{}
	metadata.Topics.EachPartition(func(p kadm.PartitionDetail) {
		if !metadata.Topics[p.Topic].IsInternal {
			partitionsLed[p.Leader]++
		}
		for _, id := range p.Replicas {
			behind[id] = behind[id] || !slices.Contains(p.ISR, id)
		}
	})

	group := target.Group{Name: target.SingleGroup}
	maxLed := -1
	for _, b := range metadata.Brokers {
		address := net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
		group.Replicas = append(group.Replicas, target.Replica{
			Address: address,
			ID:      int64(b.NodeID),
			InSync:  !behind[b.NodeID],
			Offset:  -1,
		})

		if partitionsLed[b.NodeID] > maxLed {
			group.Master = address
			maxLed = partitionsLed[b.NodeID]
		}
	}

	// Without a known number of voters this holds only for a single broker, which is the master and stays in sync.
	lacksMajorityWithoutMaster := len(group.Replicas)-1 <= in.voters/2
	if lacksMajorityWithoutMaster {
		for i, r := range group.Replicas {
			group.Replicas[i].InSync = r.InSync && r.Address == group.Master
		}
	}

	return &target.Roles{Groups: []target.Group{group}}, err
}

func (in inspector) Pending(ctx context.Context, started []target.Node) i18n.Message {
	metadata, err := in.fetchMetadata(ctx)
	if err != nil {
		return i18n.MessageOf(err)
	}
	if len(metadata.Brokers) < len(started) {
		return i18n.Sprintf("%d of %d {broker|brokers} {1,2:is|are} registered", len(metadata.Brokers), len(started))
	}
	return i18n.None
}
