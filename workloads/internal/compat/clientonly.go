package compat

import (
	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/inforce"
)

// checkClientOnly returns an error if the plan or the profile needs admin requests that the profile does not allow, or if
// the profile has keys of the other mode.
func checkClientOnly(plan *workloads.Plan, p *profiles.Profile) error {
	switch {
	case p.ClientOnly():
		return checkNeedsNoAdmin(plan, p)
	case plan.ConsumesOnly():
		return i18n.Errorf("no phase has `arrivals`, so the workload only consumes, and the topics that a run creates are empty: "+
			"use existing ones with %s HOST:PORT %s provision=false, or give a phase `arrivals`", option.Namesrv, option.Set)
	case p.NamesOnlyProxies():
		return i18n.Errorf("provision=true needs a name server, because proxies accept no admin requests: add %s HOST:PORT",
			option.Namesrv)
	case len(p.SharedGroups) > 0 && !plan.LoadsApplication():
		return i18n.Errorf("allowSharedGroups applies only with provision=false; otherwise a run has groups of its own")
	}
	return nil
}

// checkNeedsNoAdmin returns an error for whatever only an admin request could do or verify.
func checkNeedsNoAdmin(plan *workloads.Plan, p *profiles.Profile) error {
	advice := i18n.Sprintf("use an account with admin rights, without provision=false")
	if !p.NamesNameServers() {
		advice = i18n.Sprintf("add %s HOST:PORT, and use an account with admin rights", option.Namesrv)
	}

	switch {
	case p.MaxDisk != 0:
		return i18n.Errorf("maxDisk cannot be watched in client-only mode: omit it, or %s", advice)
	case plan.Broker[inforce.DelayTable] != "":
		return i18n.Errorf("the workload's messageDelayLevel cannot be verified in client-only mode: "+
			"declare the brokers' own with %s 'broker={}' %s 'broker.messageDelayLevel=1s 5s …', or %s", option.Set, option.Set, advice)
	case len(inforce.RequiredOfExternal(plan)) > 0:
		return i18n.Errorf("the workload has broker settings, which cannot be verified in client-only mode: "+
			"run without them (%s 'broker={}'), or %s", option.Set, advice)
	}

	unsupported := func(f workloads.Feature) i18n.Message {
		if f == workloads.Rewinds || f.IsFault() {
			return i18n.Sprintf("remove these events, or %s", advice)
		}
		return i18n.None
	}
	return driver.CheckNeeds(plan.Needs(), driver.Capabilities{Provider: i18n.Sprintf("client-only mode"), Unsupported: unsupported})
}
