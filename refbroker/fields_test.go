package refbroker_test

import (
	"cmp"
	"go/ast"
	"go/types"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/tools/go/packages"

	"rmqbench/refbroker"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/internal/namesrv"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// The tests here keep a request field or a setting from being accepted and ignored unnoticed. They search the
// source code of the nodes for its readers.

// unreadFields lists the request fields that no node reads, by reason.
var unreadFields = map[string]string{
	"the proxy routes by bname, which it reads by key; Java's broker ignores it too": `
		AckMessageRequestHeader.BrokerName ChangeInvisibleTimeRequestHeader.BrokerName
		ConsumerSendMsgBackRequestHeader.BrokerName EndTransactionRequestHeader.BrokerName PullMessageRequestHeader.BrokerName
		QueryConsumerOffsetRequestHeader.BrokerName RecallMessageRequestHeader.BrokerName SendMessageRequestHeader.BrokerName
		SearchOffsetRequestHeader.BrokerName TopicQueueRequestHeader.BrokerName UpdateConsumerOffsetRequestHeader.BrokerName`,
	"it is read by key, or through another header with the same keys": `
		ChangeInvisibleTimeRequestHeader.Topic ChangeInvisibleTimeRequestHeader.ConsumerGroup
		ChangeInvisibleTimeRequestHeader.QueueID ChangeInvisibleTimeRequestHeader.Offset
		ChangeInvisibleTimeRequestHeader.ExtraInfo TopicQueueRequestHeader.Topic TopicQueueRequestHeader.QueueID
		GetAllSubscriptionGroupRequestHeader.MaxNum GetAllSubscriptionGroupRequestHeader.DataVersion
		QueryConsumerOffsetRequestHeader.Logical SearchOffsetRequestHeader.Logical UpdateConsumerOffsetRequestHeader.Logical
		ConsumeMessageDirectlyResultRequestHeader.ClientID`,
	"it is for the client to which a node sends or forwards the request": `
		CheckTransactionStateRequestHeader.Topic CheckTransactionStateRequestHeader.MsgID
		CheckTransactionStateRequestHeader.OffsetMsgID ConsumeMessageDirectlyResultRequestHeader.BrokerName
		ConsumeMessageDirectlyResultRequestHeader.TopicSysFlag ConsumeMessageDirectlyResultRequestHeader.GroupSysFlag
		GetConsumerRunningInfoRequestHeader.JstackEnable ReplyMessageRequestHeader.BornHost
		ReplyMessageRequestHeader.StoreHost ReplyMessageRequestHeader.StoreTimestamp`,
	"it is stored and shown, and has no other effect in Java either": `
		SubscriptionGroupConfig.ConsumeFromMinEnable SubscriptionGroupConfig.ConsumeTimeoutMinute
		SimpleSubscriptionData.Version LogicQueueMappingItem.TimeOfStart LogicQueueMappingItem.TimeOfEnd`,
	"Java uses it at most for logs, traces or access control, which reads by key here": `
		CheckClientBody.ClientID CheckClientBody.Group CheckClientBody.Namespace CreateTopicRequestHeader.DefaultTopic
		EndTransactionRequestHeader.Topic ViewMessageRequestHeader.Topic SendMessageRequestHeader.ProducerGroup
		PullMessageRequestHeader.MaxMsgBytes BrokerHeartbeatRequestHeader.ConfirmOffset
		NamesrvHeartbeatRequestHeader.BrokerName NamesrvHeartbeatRequestHeader.BrokerID
		QueryDataVersionRequestHeader.BrokerName QueryDataVersionRequestHeader.BrokerID
		AlterSyncStateSetRequestHeader.InvokeTime CleanControllerBrokerDataRequestHeader.InvokeTime
		ElectMasterRequestHeader.InvokeTime RegisterBrokerToControllerRequestHeader.InvokeTime`,
	"the node knows it from the connection, the body or its own state": `
		UnregisterClientRequestHeader.ClientID RegisterBrokerRequestHeader.Compressed
		CleanControllerBrokerDataRequestHeader.ClusterName ElectMasterRequestHeader.ClusterName`,
	"it only says what kind of consumer pulls; broadcasts through a proxy are rejected by their client id": `
		PullMessageRequestHeader.RequestSource`,
	"the notice makes the broker query the name servers, which it trusts instead": `
		NotifyMinBrokerIDChangeRequestHeader.MinBrokerID NotifyMinBrokerIDChangeRequestHeader.MinBrokerAddr
		NotifyMinBrokerIDChangeRequestHeader.OfflineBrokerAddr NotifyMinBrokerIDChangeRequestHeader.HABrokerAddr`,
	"the whole request is rejected: there is no RocksDB and no ACL 1.0": `
		CheckRocksDBCQWriteProgressRequestHeader.Topic CheckRocksDBCQWriteProgressRequestHeader.CheckStoreTime
		CreateAccessConfigRequestHeader.AccessKey CreateAccessConfigRequestHeader.SecretKey
		CreateAccessConfigRequestHeader.Admin CreateAccessConfigRequestHeader.WhiteRemoteAddress
		CreateAccessConfigRequestHeader.DefaultTopicPerm CreateAccessConfigRequestHeader.DefaultGroupPerm
		CreateAccessConfigRequestHeader.TopicPerms CreateAccessConfigRequestHeader.GroupPerms
		DeleteAccessConfigRequestHeader.AccessKey UpdateGlobalWhiteAddrsConfigRequestHeader.GlobalWhiteAddrs
		UpdateGlobalWhiteAddrsConfigRequestHeader.ACLFileFullPath`,
	"gRPC: the proxy returns it with useEndpointPortFromRequest, and otherwise its own port": `
		Address.Port`,
	"gRPC: the server decides it, and says so in its response": `
		RetryPolicy.MaxAttempts Settings.Metric Metric.On Metric.Endpoints Publishing.MaxBodySize
		Publishing.ValidateMessageType Subscription.Fifo Subscription.ReceiveBatchSize Subscription.LongPollingTimeout
		Subscription.LiteSubscriptionQuota Subscription.MaxLiteTopicSize`,
	"gRPC: it describes a message or a queue in responses, and Java ignores it in requests": `
		MessageQueue.Id MessageQueue.Permission Broker.Id Broker.Endpoints Digest.Type Digest.Checksum
		SystemProperties.BodyDigest SystemProperties.StoreTimestamp SystemProperties.StoreHost SystemProperties.ReceiptHandle
		SystemProperties.QueueId SystemProperties.QueueOffset SystemProperties.InvisibleDuration
		SystemProperties.DeadLetterQueue`,
	"gRPC: it is informational, and changes nothing in Java either": `
		Settings.UserAgent UA.Language UA.Version UA.Platform UA.Hostname ChangeInvisibleDurationRequest.MessageId
		ForwardMessageToDeadLetterQueueRequest.DeliveryAttempt ForwardMessageToDeadLetterQueueRequest.MaxDeliveryAttempts
		HeartbeatRequest.ClientType EndTransactionRequest.TraceContext`,
}

// source describes the code of the nodes.
type source struct {
	packages map[string]*types.Package // by name
	readers  map[*types.Var][]string   // the functions that read a field, directly or with a getter
	bodies   []types.Type              // that are decoded from requests
}

var loadSource = sync.OnceValues(func() (*source, error) {
	all, err := packages.Load(&packages.Config{Mode: packages.LoadSyntax},
		"./cli", "./protocol", "./remoting", "./statictopic",
		"./internal/broker/...", "./internal/auth", "./internal/controller", "./internal/ha", "./internal/namesrv", "./internal/proxy",
		"./internal/store", "./internal/timer", "./internal/exporter", "./internal/budget")
	s := &source{packages: map[string]*types.Package{}, readers: map[*types.Var][]string{}}
	for _, p := range all {
		if len(p.Errors) > 0 {
			return nil, p.Errors[0]
		}

		s.packages[p.Name] = p.Types

		for _, file := range p.Syntax {
			for _, decl := range file.Decls {
				if f, ok := decl.(*ast.FuncDecl); ok && f.Body != nil && p.Name != "brokertest" &&
					(p.Name != "protocol" || !codecFunction.MatchString(f.Name.Name)) {
					s.addFunction(p.TypesInfo, f.Name.Name, f.Body)
				}
			}
		}
	}

	return s, err
})

// codecFunction matches the names of functions in package protocol that only encode or decode fields.
var codecFunction = regexp.MustCompile(`(?i)^(append|encode|decode|marshal|unmarshal|newSendTemplate)`)

func (s *source) addFunction(info *types.Info, name string, body *ast.BlockStmt) {
	assigned := map[ast.Expr]bool{}
	ast.Inspect(body, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.FuncLit:
			s.addFunction(info, "a closure", n.Body)
			return false
		case *ast.AssignStmt:
			for _, target := range n.Lhs {
				assigned[target] = true
			}
		case *ast.SelectorExpr:
			if field := fieldOf(info.Selections[n]); field != nil && !assigned[n] {
				s.readers[field] = append(s.readers[field], name)
			}
		case *ast.CallExpr:
			switch types.ExprString(n.Fun) {
			case "protocol.UnmarshalRequest":
				s.bodies = append(s.bodies, info.TypeOf(n.Args[1]))
			case "remoting.BodyHandler":
				s.bodies = append(s.bodies, info.TypeOf(n.Args[0]).(*types.Signature).Params().At(1).Type())
			}
		}

		return true
	})
}

// fieldOf returns the field that x.F or x.GetF selects, or nil.
func fieldOf(selected *types.Selection) *types.Var {
	if selected == nil {
		return nil
	}

	found := selected.Obj()
	if name, getter := strings.CutPrefix(found.Name(), "Get"); getter {
		found, _, _ = types.LookupFieldOrMethod(selected.Recv(), true, found.Pkg(), name)
	}

	field, _ := found.(*types.Var)
	return field
}

// walk calls f for the exported fields of all structs in t, once for each struct that seen lacks.
func walk(t types.Type, seen map[types.Type]bool, f func(name string, field *types.Var, tag reflect.StructTag)) {
	switch t := types.Unalias(t).(type) {
	case interface{ Elem() types.Type }:
		walk(t.Elem(), seen, f)
	case *types.Named:
		fields, ok := t.Underlying().(*types.Struct)
		if !ok || seen[t] || t.TypeArgs() != nil || strings.HasPrefix(t.Obj().Pkg().Path(), "google.") {
			return
		}

		seen[t] = true

		for i := range fields.NumFields() {
			if field := fields.Field(i); field.Exported() {
				if !field.Embedded() {
					f(t.Obj().Name()+"."+field.Name(), field, reflect.StructTag(fields.Tag(i)))
				}
				walk(field.Type(), seen, f)
			}
		}
	}
}

// requestTypes returns the headers and bodies of remoting requests, and the requests of the proxy's gRPC methods.
func (s *source) requestTypes() []types.Type {
	all := slices.Clone(s.bodies)
	scope := s.packages["protocol"].Scope()
	for _, name := range scope.Names() {
		if t, ok := scope.Lookup(name).(*types.TypeName); ok && !t.IsAlias() && strings.HasSuffix(name, "Header") &&
			!strings.Contains(name, "Response") {
			all = append(all, t.Type())
		}
	}

	all = append(all, scope.Lookup("RegisterBrokerBody").Type()) // it has a decoder of its own
	for method := range s.packages["proxy"].Scope().Lookup("Proxy").Type().(*types.Named).Methods() {
		for param := range method.Signature().Params().Variables() {
			if p, ok := param.Type().(*types.Pointer); ok && method.Exported() {
				all = append(all, p)
				for _, name := range []string{"Settings", "Publishing", "Subscription"} { // they come through Telemetry
					all = append(all, p.Elem().(*types.Named).Obj().Pkg().Scope().Lookup(name).Type())
				}
			}
		}
	}

	return all
}

func mustLoadSource(t *testing.T) *source {
	t.Helper()
	s, err := loadSource()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Each field of each request is read by a node, or rejected by its decoder, or listed with a reason.
func TestRequestFields(t *testing.T) {
	t.Parallel()

	s := mustLoadSource(t)
	listed := map[string]bool{}
	for _, names := range unreadFields {
		for name := range strings.FieldsSeq(names) {
			listed[name] = true
		}
	}

	seen := map[types.Type]bool{}
	total := 0
	unread := len(listed)

	for _, request := range s.requestTypes() {
		walk(request, seen, func(name string, field *types.Var, tag reflect.StructTag) {
			total++
			if len(s.readers[field]) > 0 || strings.Contains(tag.Get("field"), ",only=") || tag.Get("protobuf_oneof") != "" {
				return
			}
			if !listed[name] {
				t.Errorf("no node reads %s: implement it, reject it, or add it to unreadFields", name)
			}
			delete(listed, name)
		})
	}

	if len(listed) > 0 {
		t.Errorf("unreadFields has fields that are read, or are in no request: %v", slices.Sorted(maps.Keys(listed)))
	}

	t.Logf("%d fields of %d types, of which %d are listed as unread", total, len(seen), unread)
}

// startsNode matches the names of functions that validate settings or read them once.
var startsNode = regexp.MustCompile(
	`^(?i:new|open|load|build|start|bind|geometry|usePool|addSystemTopics|registerHandlers|validateR|Check$|checkFrameLimit)`)

// Each setting of each kind of node is read while the node runs, or else its update is rejected.
func TestSettingUpdates(t *testing.T) {
	t.Parallel()

	s := mustLoadSource(t)
	c := startCluster(t, refbroker.Config{Controllers: 1})
	client := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
	defer client.Close()

	tlsDefaults := conf.Values(new(remoting.DefaultTLSSettings())) // nodes do not show them
	for _, node := range []struct {
		pkg, addr string
		kind      admin.NodeKind
		dynamic   []string
	}{
		{"config", c.Brokers()[0].Addr, admin.Broker, config.DynamicKeys},
		{"namesrv", c.NameServer(), admin.NameServer, namesrv.DynamicKeys},
		{"controller", c.Controllers()[0], admin.Controller, controller.DynamicKeys},
	} {
		a := admin.At(client, node.addr)
		before, err := a.Config(t.Context(), node.kind)
		if err != nil {
			t.Fatal(err)
		}

		applied, rejected := 0, 0
		walk(s.packages[node.pkg].Scope().Lookup("Config").Type(), map[types.Type]bool{},
			func(_ string, field *types.Var, tag reflect.StructTag) {
				key := tag.Get("conf")
				switch {
				case key == "":
				case slices.Contains(node.dynamic, key):
					applied++
					if !slices.ContainsFunc(s.readers[field], func(f string) bool { return !startsNode.MatchString(f) }) {
						t.Errorf("%s.DynamicKeys has %s, which only %v read", node.pkg, key, s.readers[field])
					}
				default:
					rejected++
					err := a.UpdateConfig(t.Context(), node.kind, key, otherValue(cmp.Or(before[key], tlsDefaults[key]), tag))
					if !protocol.IsResponseError(err, protocol.RespInvalidParameter, protocol.RespNoPermission) {
						t.Errorf("update of %s in %s: %v", key, node.pkg, err)
					}
				}
			})

		if after, err := a.Config(t.Context(), node.kind); err != nil || !maps.Equal(before, after) {
			t.Errorf("rejected updates have changed %s: %v, %v", node.pkg, after, err)
		}
		if applied != len(node.dynamic) {
			t.Errorf("%d of the %d %s.DynamicKeys are settings", applied, len(node.dynamic), node.pkg)
		}

		t.Logf("%s: %d settings are applied, and %d rejected", node.pkg, applied, rejected)
	}

	for key, value := range map[string]string{
		"brokerIP1": "127.0.0.2", "listenPort": "7", "advertisedPort": "7", "brokerRole": "ASYNC_MASTER",
	} {
		if err := admin.At(client, c.Brokers()[0].Addr).UpdateConfig(t.Context(), admin.Broker, key, value); err == nil {
			t.Errorf("%s has changed under controllers", key)
		}
	}
}

// otherValue returns another value of the same type, which is likely to be valid.
func otherValue(value string, tag reflect.StructTag) string {
	for _, choice := range slices.Backward(strings.Split(tag.Get("oneof")+tag.Get("choices"), "|")) {
		if choice != "" && choice != value {
			return choice
		}
	}

	switch value {
	case "true":
		return "false"
	case "false", "":
		return "true"
	}

	return value + "1"
}
