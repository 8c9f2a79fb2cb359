package profiles

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/kubectl"
	"rmqbench/profiles/faults"
	"rmqbench/profiles/target"
)

const podPollInterval = 500 * time.Millisecond // each poll runs kubectl

// HasPods reports whether the faults of an external cluster delete its pods.
func (p *Profile) HasPods() bool { return p.Pods.Selector != "" }

// SetPodSelector sets the label selector of the pods that faults may delete. It must require a label, because a
// selector such as "!canary" matches nearly every pod.
func (p *Profile) SetPodSelector(selector string) error {
	requiresLabel := func(term string) bool {
		return (strings.Contains(term, "=") && !strings.Contains(term, "!")) || strings.Contains(term, " in ")
	}
	if !slices.ContainsFunc(strings.Split(selector, ","), requiresLabel) {
		return i18n.Errorf("the selector %q could match any pod: name a label and its value, such as app=rocketmq", selector)
	}
	if len(p.Nodes) > 0 {
		return i18n.Errorf("a profile has either pods or nodes with commands: remove one of them")
	}

	p.Pods.Selector = selector
	return nil
}

// podCluster is an external cluster whose faults delete pods, which Kubernetes then replaces. Its nodes are found
// through the name servers, and are named after the pods that have their addresses.
type podCluster struct {
	*externalCluster
	controllers []string
	known       atomic.Pointer[[]podNode] // updated after a fault, and when a broker appears at a new address
}

// podNode is a node at the time of a listing. Without a pod of its own within the selector, its name is its address.
type podNode struct {
	Node
	ready bool
}

func attachPods(ctx context.Context, external *externalCluster, opt Options) (Cluster, error) {
	c := &podCluster{externalCluster: external}
	groups, err := c.inspector.Groups(ctx)
	if err != nil {
		return nil, err
	}

	c.controllers = c.inspector.FindControllers(ctx, groups)
	c.inspector = c.profile.adapter(opt).Inspector(target.Endpoints{NameServers: c.profile.NameServers, Controllers: c.controllers})
	nodes, err := c.listNodes(ctx, groups)
	if err != nil {
		return nil, err
	}

	if !slices.ContainsFunc(nodes, func(n podNode) bool { return n.Name != n.Address }) {
		return nil, target.UsageError(
			i18n.Errorf("no pod that matches %s has the address of a node: check pods.selector and pods.namespace",
				c.profile.Pods.Selector))
	}

	c.known.Store(&nodes)
	return c, nil
}

// listNodes returns the brokers of groups and the other nodes, with the pods that they have now.
func (c *podCluster) listNodes(ctx context.Context, groups []Group) (nodes []podNode, err error) {
	pods, err := c.operator.Pods(ctx)
	if err != nil {
		return nil, err
	}

	add := func(role, group string, addresses ...string) {
		for _, address := range addresses {
			n := podNode{Node: Node{Name: address, Role: role, Kind: External, Group: group, Address: address}}
			if pod := podAt(resolveIP(ctx, address), pods); pod != nil {
				n.Name = pod.Metadata.Name
				n.ready = isReady(pod)
			}
			nodes = append(nodes, n)
		}
	}

	for _, g := range groups {
		for _, r := range g.Replicas {
			add(RoleBroker, g.Name, r.Address)
		}
	}

	add(RoleController, "", c.controllers...)
	add(RoleNameServer, "", c.profile.NameServers...)
	return nodes, nil
}

// resolveIP returns the IP address of a host:port, or "" unless it has exactly one. A pod has only its first
// address in status.podIP, which is IPv4 in most dual-stack clusters.
func resolveIP(ctx context.Context, address string) string {
	host, _, _ := net.SplitHostPort(address)
	for _, network := range []string{"ip4", "ip6"} {
		if ips, _ := net.DefaultResolver.LookupIP(ctx, network, host); len(ips) == 1 {
			return ips[0].String()
		}
	}
	return ""
}

// podAt returns the running pod with an IP address. It is nil if there are several, as in the network of a host.
func podAt(ip string, pods []kubectl.Pod) (found *kubectl.Pod) {
	for i := range pods {
		pod := &pods[i]
		isRunning := pod.Status.Phase == "Running" && pod.Metadata.DeletionTimestamp.IsZero()
		if ip == "" || pod.Status.PodIP != ip || !isRunning {
			continue
		}

		if found != nil {
			return nil
		}
		found = pod
	}

	return found
}

func isReady(p *kubectl.Pod) bool {
	return slices.ContainsFunc(p.Status.Conditions, func(c kubectl.Condition) bool {
		return c.Type == "Ready" && c.Status == "True"
	})
}

func (c *podCluster) Nodes() (all []Node) {
	for _, n := range *c.known.Load() {
		all = append(all, n.Node)
	}
	return all
}

func (c *podCluster) Roles(ctx context.Context) (*Roles, error) {
	roles, err := c.inspector.Roles(ctx)
	isNew := func(r Replica) bool {
		return !slices.ContainsFunc(*c.known.Load(), func(n podNode) bool { return n.Address == r.Address })
	}
	if err != nil || !slices.ContainsFunc(roles.Groups, func(g Group) bool { return slices.ContainsFunc(g.Replicas, isNew) }) {
		return roles, err
	}

	nodes, err := c.listNodes(ctx, roles.Groups)
	if err == nil {
		c.known.Store(&nodes)
	}
	return roles, err
}

// Fault deletes the pod of a node. The fault is over when the pod has been replaced, whatever f.For says.
func (c *podCluster) Fault(ctx context.Context, f faults.Fault) (*Effect, error) {
	if err := c.profile.CheckFault(f); err != nil {
		return nil, err
	}

	n, err := findNode(ctx, c, f.Target)
	switch {
	case err != nil:
	case n.Name == n.Address:
		err = i18n.Errorf("no pod that matches %s has the address %s for itself", c.profile.Pods.Selector, n.Address)
	default:
		err = c.beginFault(n)
	}
	if err != nil {
		return nil, i18n.Errorf("%s: %w", f, err)
	}

	ready := max(1, len(readyPeers(*c.known.Load(), n)))
	op := Operation{Action: injectCommand(f.Action), Node: n.Name, IP: resolveIP(ctx, n.Address)}
	e := newEffect(f)
	e.Nodes = []Node{n}
	e.At = time.Now()
	e.DeletedPod = true
	if err := c.operator.Apply(ctx, op); err != nil {
		c.endFault(e, nil)
		return nil, i18n.Errorf("%s: %w", f, err)
	}

	e.Uncertainty = time.Since(e.At)
	go func() { c.endFault(e, c.awaitReplacement(n, ready)) }()
	return e, nil
}

// readyPeers returns the nodes with the role and the group of like whose pods are ready.
func readyPeers(nodes []podNode, like Node) []podNode {
	return slices.DeleteFunc(slices.Clone(nodes), func(n podNode) bool {
		return !n.ready || n.Role != like.Role || n.Group != like.Group
	})
}

// awaitReplacement waits until as many nodes like the deleted one serve as before. The new pod may have another name
// and address.
func (c *podCluster) awaitReplacement(deleted Node, want int) error {
	ctx := context.Background()
	return c.awaitRecovery(deleted, podPollInterval, func() (pending, fatal error) {
		groups, err := c.inspector.Groups(ctx)
		if err != nil {
			return err, nil
		}

		nodes, err := c.listNodes(ctx, groups)
		if err != nil {
			return nil, err
		}

		ready := readyPeers(nodes, deleted)
		if len(ready) < want {
			return i18n.Errorf("%d of %d {pod|pods} {1,2:is|are} ready", len(ready), want), nil
		}

		for _, n := range ready { // without a readiness probe, a pod is ready before it listens
			pending = errors.Join(pending, dialAny(ctx, n.Address))
		}

		if pending == nil {
			c.known.Store(&nodes)
		}
		return pending, nil
	})
}
