package runner

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/inforce"
	"rmqbench/workloads/internal/load"
)

// History holds the IDs of the runs of one command. An overloaded run leaves messages in existing groups, and a later run
// of the same command may consume these messages. The zero value is ready for use. A History is safe for concurrent use.
type History struct {
	mu  sync.Mutex
	ids []string
}

// add records the ID of a run, and returns the IDs of the earlier runs.
func (h *History) add(id string) (earlier []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	earlier = slices.Clone(h.ids)
	h.ids = append(h.ids, id)
	return earlier
}

// sharedGroups returns the plan's groups in which the user allows the run to consume messages that it did not send.
func (j *Job) sharedGroups() (names []string) {
	for _, c := range j.Plan.Consumers {
		if j.Profile.AllowsSharing(c.Name) {
			names = append(names, c.Name)
		}
	}
	return names
}

// checkClientOnly returns an error if the plan or the profile needs admin requests that the profile does not allow.
func checkClientOnly(plan *workloads.Plan, p *profiles.Profile) error {
	advice := i18n.Sprintf("use an account with admin rights, without provision=false")
	if len(p.NameServers) == 0 {
		advice = i18n.Sprintf("add --namesrv HOST:PORT, and use an account with admin rights")
	}
	if err := checkConsumesOnly(plan, p); err != nil {
		return err
	}

	switch {
	case !p.ClientOnly() && p.Kind == profiles.External && p.UsesProxy() && len(p.NameServers) == 0:
		return i18n.Errorf("provision=true needs a name server, because proxies accept no admin requests: add --namesrv HOST:PORT")
	case !p.ClientOnly() && len(p.SharedGroups) > 0:
		return i18n.Errorf("allowSharedGroups applies only with provision=false; otherwise a run has groups of its own")
	case !p.ClientOnly():
		return nil
	case p.MaxDisk != 0:
		return i18n.Errorf("maxDisk cannot be watched in client-only mode: omit it, or %s", advice)
	case plan.Broker[inforce.DelayTable] != "":
		return i18n.Errorf("the workload's messageDelayLevel cannot be verified in client-only mode: "+
			"declare the brokers' own with --set 'broker={}' --set 'broker.messageDelayLevel=1s 5s …', or %s", advice)
	case len(inforce.RequiredOfExternal(plan)) > 0:
		return i18n.Errorf("the workload has broker settings, which cannot be verified in client-only mode: "+
			"run without them (--set 'broker={}'), or %s", advice)
	}

	return driver.CheckNeeds(plan.Needs(),
		driver.Capabilities{Provider: i18n.Sprintf("client-only mode"), Unsupported: func(f workloads.Feature) i18n.Message {
			if f == workloads.Rewinds || f.IsFault() {
				return i18n.Sprintf("remove these events, or %s", advice)
			}
			return i18n.None
		}})
}

// checkConsumesOnly checks a plan without producers. Such a plan needs existing topics, and the user's consent to consume
// the messages in them.
func checkConsumesOnly(plan *workloads.Plan, p *profiles.Profile) error {
	if !plan.ConsumesOnly() {
		return nil
	}
	if !p.ClientOnly() {
		return i18n.Errorf("no phase has `arrivals`, so the workload only consumes, and the topics that a run creates are empty: " +
			"use existing ones with --namesrv HOST:PORT --set provision=false, or give a phase `arrivals`")
	}

	var names []string
	refused := false
	for _, c := range plan.Consumers {
		if !c.Broadcast {
			names = append(names, c.Name)
			refused = refused || !p.AllowsSharing(c.Name)
		}
	}

	if refused {
		return i18n.Errorf("the workload only consumes, and what it receives is gone for the other users of its groups: "+
			"if no application needs those messages, allow that with --set allowSharedGroups=%s", strings.Join(names, ","))
	}
	return nil
}

// newObserver returns a client that observes the target without admin rights, or nil if no address speaks the remoting
// protocol. The client connects to the same addresses as the load if the load uses remoting, and otherwise to the name
// servers.
func (r *run) newObserver(cluster profiles.Cluster) (*wire.ClientOnlyAdmin, error) {
	addresses := r.entryPoints(cluster)
	if r.protocol() != profiles.Remoting {
		addresses = cluster.NameServers()
	}
	if len(addresses) == 0 {
		return nil, nil
	}
	return wire.NewClientOnlyAdmin(wire.Options{NameServers: addresses, Log: r.log, Access: r.access})
}

// newPreflight returns the checks that run before the load, and a function that closes their client. There are no checks
// for brokers that the run has started and reaches without a proxy.
func (r *run) newPreflight(cluster profiles.Cluster, client driver.Driver) (_ driver.Preflight, closeIt func(), err error) {
	own, _ := client.(driver.Preflight)
	switch {
	case r.Profile.Kind != profiles.External && !r.Profile.UsesProxy():
		return nil, func() {}, nil
	case own != nil || r.protocol() != profiles.Remoting:
		return own, func() {}, nil
	}

	observer, err := r.newObserver(cluster)
	return observer, func() { _ = observer.Close() }, err
}

// listBrokers returns the addresses of the replicas by broker name and broker ID. In client-only mode the addresses come
// from the route of the first topic. Without name servers the result is empty.
func (r *run) listBrokers(ctx context.Context, client *wire.Inspector, cluster profiles.Cluster) map[string]map[int64]string {
	if !r.Profile.ClientOnly() {
		return client.Brokers(ctx, cluster.NameServers(), r.Profile.Cluster)
	}
	return client.BrokersOfTopic(ctx, cluster.NameServers(), r.existingName(r.Plan.Topics[0]))
}

// existingName returns the name of a topic in client-only mode. For a topic with a count, it returns the first name.
func (j *Job) existingName(t workloads.Topic) string {
	return workloads.TopicNames(load.InNamespace(j.Profile.Namespace, t.Name), t.Count)[0]
}

// explainSetupError adds advice to an error from the checks before the load. It returns other errors unchanged.
func explainSetupError(err error, p *profiles.Profile) error {
	asTheyAre := i18n.Sprintf(
		"; client-only mode uses the workload's names as they are, with namespace%% before them if --set namespace is given")
	var help i18n.Message
	switch {
	case errors.Is(err, driver.ErrMessageType):
		help = i18n.Sprintf("Use a topic of the type that the producers send (mqadmin updateTopic -a +message.type=TYPE), " +
			"or change their `ordered`, `delay` or `transaction`")
	case !p.ClientOnly():
		return err
	case errors.Is(err, driver.ErrNoTopic):
		help = i18n.Sprintf("Have the topic created (mqadmin updateTopic), or name an existing one%s", asTheyAre)
	case errors.Is(err, driver.ErrNoGroup):
		help = i18n.Sprintf("Have the group created (mqadmin updateSubGroup), or name an existing one%s", asTheyAre)
	default:
		return err
	}

	return i18n.Errorf("%w\n%s", err, help)
}
