package wire

import (
	"context"
	"log/slog"
	"strconv"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// ErrConnectionClosed is wrapped by the error of a request whose connection was closed before the response.
var ErrConnectionClosed = remoting.ErrClosed

// CheckFrameLimit returns an error if the environment sets an invalid maximum frame length.
func CheckFrameLimit() error {
	_, err := remoting.FrameLimit()
	return err
}

// NewAccess returns an Access that signs requests unless accessKey is empty. With useTLS, the target's
// certificate is verified against caFile, or not at all if that is empty. An error is about caFile.
func NewAccess(accessKey, secretKey string, useTLS bool, caFile string) (a Access, err error) {
	if accessKey != "" {
		a.Credentials = &protocol.Credentials{AccessKey: accessKey, SecretKey: secretKey}
	}
	if useTLS {
		settings := remoting.TLSClientSettings{Enable: "true", AuthServer: caFile != "", ClientTrustPath: caFile}
		a.TLS, err = settings.Config(slog.New(slog.DiscardHandler), "", false)
	}
	return a, err
}

// Inspector queries the nodes of a target for their topology and state. It is safe for concurrent use.
type Inspector struct{ client *remoting.Client }

// NewInspector returns an Inspector, which the caller must close.
func NewInspector(a Access) *Inspector { return &Inspector{a.Client()} }

// Close closes all connections.
func (i *Inspector) Close() { i.client.Close() }

// Brokers returns the replica addresses of a cluster by broker name and broker ID; the master has ID 0.
// cluster may be empty if there is only one. The result is empty if no name server responds or knows the cluster.
func (i *Inspector) Brokers(ctx context.Context, nameServers []string, cluster string) map[string]map[int64]string {
	all := map[string]map[int64]string{}
	for _, address := range nameServers {
		info, err := admin.At(i.client, address).ClusterInfo(ctx)
		if err != nil {
			continue
		}
		brokers, _ := brokersOfCluster(&info, cluster)
		for name, b := range brokers {
			all[name] = b.BrokerAddrs
		}
		break
	}
	return all
}

// Settings returns the configuration of a node. role is "broker", "namesrv" or "controller".
func (i *Inspector) Settings(ctx context.Context, role, address string) (map[string]string, error) {
	kind := map[string]admin.NodeKind{"broker": admin.Broker, "namesrv": admin.NameServer, "controller": admin.Controller}[role]
	return admin.At(i.client, address).Config(ctx, kind)
}

// LogEnd returns the maximum offset of a broker's commit log, in bytes.
func (i *Inspector) LogEnd(ctx context.Context, address string) (int64, error) {
	info, err := admin.At(i.client, address).RuntimeInfo(ctx)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(info["commitLogMaxOffset"], 10, 64)
}
