package wire

import (
	"testing"

	"rmqbench/refbroker/protocol"
)

// The members of a group divide the queues without talking to each other. If one of them sees a new route and the others
// are not told, some queues have no owner until the next periodic rebalance.
func TestWatchersLearnOfEveryRouteChange(t *testing.T) {
	t.Parallel()

	// broker-b is read-only, so none of the changes affects which masters are writable.
	newData := func() *protocol.TopicRouteData {
		return &protocol.TopicRouteData{
			QueueDatas: []protocol.QueueData{
				{BrokerName: "broker-a", ReadQueueNums: 4, WriteQueueNums: 4, Perm: protocol.PermRead | protocol.PermWrite},
				{BrokerName: "broker-b", ReadQueueNums: 4, WriteQueueNums: 4, Perm: protocol.PermRead},
			},
			BrokerDatas: []protocol.BrokerData{
				{BrokerName: "broker-a", BrokerAddrs: replicaSet{0: "a:1"}},
				{BrokerName: "broker-b", BrokerAddrs: replicaSet{0: "b:1", 1: "b:2"}},
			},
		}
	}

	for name, change := range map[string]func(*protocol.TopicRouteData){
		"a read-only broker is retired": func(d *protocol.TopicRouteData) {
			d.QueueDatas = d.QueueDatas[:1]
			d.BrokerDatas = d.BrokerDatas[:1]
		},
		"a broker becomes unreadable": func(d *protocol.TopicRouteData) { d.QueueDatas[1].Perm = 0 },
		"queues are added":            func(d *protocol.TopicRouteData) { d.QueueDatas[0].ReadQueueNums = 8 },
		"only a slave is left":        func(d *protocol.TopicRouteData) { delete(d.BrokerDatas[1].BrokerAddrs, 0) },
	} {
		var watchers routeWatchers
		notified := make(chan struct{}, 1)
		watchers.add("orders", notified)
		watchers.observe("orders", newRoute("orders", newData()))
		<-notified

		data := newData()
		watchers.observe("orders", newRoute("orders", newData()))
		if len(notified) > 0 {
			t.Errorf("%s: a notification without a change", name)
		}

		change(data)
		watchers.observe("orders", newRoute("orders", data))
		if len(notified) == 0 {
			t.Errorf("%s: no notification", name)
		}
	}
}
