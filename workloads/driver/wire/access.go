package wire

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// Access holds the credentials and TLS settings for a secured target. The zero value means neither.
type Access struct {
	Credentials *protocol.Credentials // nil: requests are not signed
	TLS         *tls.Config           // nil: plain
}

// Client returns a client for single requests. The caller has to close it.
func (a Access) Client() *remoting.Client {
	return remoting.NewClient(remoting.ClientOptions{Credentials: a.Credentials, TLS: a.TLS})
}

// The remarks with which brokers reject unknown users and users without permission. From 5.3 on they come with
// NO_PERMISSION; older brokers (aclEnable) send the text of an exception.
var (
	unauthenticatedRemark = regexp.MustCompile(`(?i)username cannot be null|^User:.* (is not found|not found|is disabled)` +
		`|check signature failed|authentication failed` +
		`|No accessKey is configured|No acl config for|No PlainAccessResource for`)
	forbiddenRemark = regexp.MustCompile(`has no permission to access|No (default )?permission for|Need admin permission`)
	// wrongTypeRemark is that of Java's proxy or of refbroker's.
	wrongTypeRemark = regexp.MustCompile(`TopicMessageType validate failed|accepts messages of type`)
)

// accessError is a ResponseError that errors.Is can classify.
type accessError struct{ *protocol.ResponseError }

// responseError is like resp.Err, but returns an accessError that does not refer to the frame.
func responseError(resp *protocol.Command) error {
	if resp.Status == protocol.RespSuccess {
		return nil
	}
	return accessError{&protocol.ResponseError{Code: resp.Status, Remark: strings.Clone(resp.Remark)}}
}

func (e accessError) Unwrap() error { return e.ResponseError }

// Is makes errors.Is work with the errors of driver.IsSetupError.
func (e accessError) Is(target error) bool {
	switch target {
	case driver.ErrNoTopic:
		return e.Code == protocol.RespTopicNotExist
	case driver.ErrNoGroup:
		return e.Code == protocol.RespSubscriptionGroupNotExist
	case driver.ErrMessageType:
		return wrongTypeRemark.MatchString(e.Remark)
	}

	if e.Code != protocol.RespNoPermission && e.Code != protocol.RespSystemError {
		return false
	}

	return (target == driver.ErrUnauthenticated && unauthenticatedRemark.MatchString(e.Remark)) ||
		(target == driver.ErrForbidden && forbiddenRemark.MatchString(e.Remark))
}

// Invoke sends one request on a connection of its own, so it is meant for occasional requests. It
// implements admin.Invoker. A response code other than success is an error.
func (a Access) Invoke(ctx context.Context, addr string, request *protocol.Command) (*protocol.Command, error) {
	client := a.Client()
	defer client.Close()
	return invoke(ctx, client, addr, request)
}

// ErrConnectionClosed is wrapped by the error of a request whose connection was closed before the response.
var ErrConnectionClosed = remoting.ErrClosed

// CheckSendSize returns an error if a frame of the remoting protocol cannot hold a body of n bytes and the largest header.
func CheckSendSize(n int) error {
	limit, err := remoting.FrameLimit()
	const maxHeaderSize = 64 << 10
	if err == nil && n+maxHeaderSize > limit {
		err = i18n.Errorf("a send of %d {byte|bytes} does not fit into a frame of %d {byte|bytes}: send less, or set "+
			"JAVA_OPT_EXT=-Dcom.rocketmq.remoting.frameMaxLength=%d for rmqbench and for the brokers", n, limit, 2*n)
	}
	return err
}

// CheckFrameLimit returns an error if the environment sets an invalid maximum frame length.
func CheckFrameLimit() error {
	_, err := remoting.FrameLimit()
	return err
}

// NewAccess returns an Access that signs requests unless accessKey is empty. With useTLS, the target's
// certificate is verified against caFile, or not at all if that is empty. An error is about caFile.
func NewAccess(accessKey, secretKey string, useTLS bool, caFile string) (a Access, err error) {
	a.Credentials = newCredentials(accessKey, secretKey)
	if useTLS {
		settings := remoting.TLSClientSettings{Enable: "true", AuthServer: caFile != "", ClientTrustPath: caFile}
		a.TLS, err = settings.Config(slog.New(slog.DiscardHandler), "", false)
	}
	return a, err
}

func newCredentials(accessKey, secretKey string) *protocol.Credentials {
	if accessKey == "" {
		return nil
	}
	return &protocol.Credentials{AccessKey: accessKey, SecretKey: secretKey}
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

// LacksMaster reports whether the first name server that responds knows no master of a cluster, as while the brokers start.
// It is false if none responds, or if the name server knows only other clusters.
func (i *Inspector) LacksMaster(ctx context.Context, nameServers []string, cluster string) bool {
	for _, address := range nameServers {
		info, err := admin.At(i.client, address).ClusterInfo(ctx)
		if err != nil {
			continue
		}

		brokers, err := brokersOfCluster(&info, cluster)
		for _, b := range brokers {
			if b.BrokerAddrs[0] != "" {
				return false
			}
		}
		return err == nil
	}

	return false
}

// BrokersOfTopic is like Brokers, for the brokers in the route of a topic, which every client may query.
func (i *Inspector) BrokersOfTopic(ctx context.Context, nameServers []string, topic string) map[string]map[int64]string {
	all := map[string]map[int64]string{}
	for _, address := range nameServers {
		if route, err := admin.At(i.client, address).Route(ctx, topic); err == nil {
			for _, b := range route.BrokerDatas {
				all[b.BrokerName] = b.BrokerAddrs
			}
			break
		}
	}

	return all
}

// ClustersOfTopic returns the names of the clusters in the route of a topic, once for each broker. It
// returns none if the topic does not exist, and an error if no name server responds.
func (i *Inspector) ClustersOfTopic(ctx context.Context, nameServers []string, topic string) (clusters []string, err error) {
	for _, address := range nameServers {
		attempt, cancel := context.WithTimeout(ctx, adminTimeout)
		route, failure := nodeAt(i.client, address).Route(attempt, topic)
		cancel()
		if failure != nil && !errors.Is(failure, driver.ErrNoTopic) {
			err = errors.Join(err, failure)
			continue
		}

		for _, broker := range route.BrokerDatas {
			clusters = append(clusters, broker.Cluster)
		}
		return clusters, nil
	}
	return nil, err
}

// GroupsOfTopic returns the sorted names of the consumer groups that subscribe to a topic or have offsets in it. It
// needs the permission Get on the topic, and fails unless the master of each of its brokers responds.
func (i *Inspector) GroupsOfTopic(ctx context.Context, nameServers []string, topic string) (groups []string, err error) {
	brokers := i.BrokersOfTopic(ctx, nameServers, topic)
	if len(brokers) == 0 {
		return nil, i18n.Errorf("only the brokers know them, and no name server lists the brokers")
	}

	for name, replicas := range brokers {
		more, err := admin.At(i.client, replicas[0]).VerifiedGroupsOfTopic(ctx, topic)
		if err != nil {
			return nil, i18n.Errorf("broker %s: %w", name, err)
		}
		groups = append(groups, more...)
	}

	slices.Sort(groups)
	return slices.Compact(groups), nil
}

// Settings returns the configuration of a node. role is "broker", "namesrv" or "controller".
func (i *Inspector) Settings(ctx context.Context, role, address string) (map[string]string, error) {
	kind := map[string]admin.NodeKind{"broker": admin.Broker, "namesrv": admin.NameServer, "controller": admin.Controller}[role]
	return admin.At(i.client, address).Config(ctx, kind)
}

// Version returns the release of a node, such as "5.3.3", or "" if the node does not tell. Every response carries
// it, even a rejection, so the request is one that any client may send and that changes nothing. role is "broker" or
// "namesrv".
func (i *Inspector) Version(ctx context.Context, role, address string) (string, error) {
	request := &protocol.Command{Code: protocol.CodeCheckClientConfig, Body: []byte("{}")}
	if role == "namesrv" {
		request = &protocol.Command{
			Code:   protocol.CodeGetRouteInfoByTopic,
			Fields: protocol.Fields{{Key: "topic", Value: protocol.TopicAutoCreate}},
		}
	}

	resp, err := i.client.Invoke(ctx, address, request)
	if err != nil {
		return "", err
	}

	name, known := strings.CutPrefix(protocol.VersionName(resp.Version), "V")
	if !known {
		return "", nil
	}
	return strings.NewReplacer("_SNAPSHOT", "-SNAPSHOT", "_", ".").Replace(name), nil
}

// LogEnd returns the maximum offset of a broker's commit log, in bytes.
func (i *Inspector) LogEnd(ctx context.Context, address string) (int64, error) {
	info, err := admin.At(i.client, address).RuntimeInfo(ctx)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(info["commitLogMaxOffset"], 10, 64)
}
