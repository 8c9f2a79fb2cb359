package rabbitmq

import (
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/target"
)

const requestTimeout = 2 * time.Second

// inspector queries the management plugin, which it can find only on nodes that were started here.
type inspector struct {
	*adapter
	nodes func() []target.Node
}

func (a *adapter) Inspector(at target.Endpoints) target.Inspector { return &inspector{a, at.Nodes} }

type queue struct {
	Name, Type string
	Node       string // its leader
}

// carriesLoad tells the queues of groups and the streams of topics from the auxiliary queues of the driver amqp091.
func (q queue) carriesLoad() bool {
	return strings.Contains(q.Name, "@") || (q.Type == "stream" && !strings.Contains(q.Name, ":"))
}

// Roles calls the node master that leads the most queues. Another node is in sync if it responds and could be
// elected, for which a majority has to remain without the master.
func (i *inspector) Roles(ctx context.Context) (*target.Roles, error) {
	nodes := i.nodes()
	group := target.Group{Name: target.SingleGroup}
	var queues []queue
	for id, n := range nodes {
		responds := n.PID != 0 && (len(nodes) == 1 || i.get(ctx, n, "queues?columns=name,type,node", &queues) == nil)
		group.Replicas = append(group.Replicas, target.Replica{Address: n.Address, ID: int64(id), InSync: responds, Offset: -1})
	}

	if slices.ContainsFunc(queues, queue.carriesLoad) {
		queues = slices.DeleteFunc(queues, func(q queue) bool { return !q.carriesLoad() })
	}

	led := map[string]int{}
	for _, q := range queues {
		led[q.Node]++
	}

	most, followers := -1, -1
	for _, r := range group.Replicas {
		if n := led[nodeName(portOf(r.Address))]; (r.InSync && n > most) || len(nodes) == 1 {
			group.Master = r.Address
			most = n
		}
		if r.InSync {
			followers++
		}
	}

	for k, r := range group.Replicas {
		group.Replicas[k].InSync = r.InSync && (r.Address == group.Master || followers > len(nodes)/2)
	}

	return &target.Roles{Groups: []target.Group{group}}, nil
}

func (i *inspector) Pending(ctx context.Context, started []target.Node) i18n.Message {
	for _, n := range started[1:] {
		var members []struct{ Name string }
		if err := i.get(ctx, n, "nodes?columns=name", &members); err != nil {
			return i18n.Sprintf("%s does not respond: %v", n.Name, err)
		} else if len(members) < len(started) {
			return i18n.Sprintf("%s has not joined the cluster", n.Name)
		}
	}

	return i18n.None
}

func portOf(address string) int {
	parsed, _ := netip.ParseAddrPort(address)
	return int(parsed.Port())
}

func (i *inspector) get(ctx context.Context, n target.Node, path string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	address := target.Placement{Port: portOf(n.Address) + managementOffset}.Address()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/api/"+path, nil)
	if err != nil {
		return err
	}

	request.SetBasicAuth(i.userAndPassword())
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close() //nolint:errcheck // only read

	if response.StatusCode != http.StatusOK {
		return i18n.Errorf("%s: %s", request.URL, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(into)
}
