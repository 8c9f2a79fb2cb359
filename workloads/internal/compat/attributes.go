package compat

import (
	"cmp"
	"strconv"
	"strings"
	"unicode"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// checkGRPCAttributes returns an error for a tag, key or property that brokers accept, but that a proxy refuses over gRPC
// (Java: GrpcValidator and SendMessageActivity).
func checkGRPCAttributes(plan *workloads.Plan, p *profiles.Profile) error {
	if p.Protocol != profiles.GRPC {
		return nil
	}

	for i := range plan.Producers {
		group := &plan.Producers[i]
		for kind, text := range group.Attributes() {
			if why := explainGRPCRefusal(kind, text); !why.IsZero() {
				return i18n.Errorf("producer group %s: a proxy refuses %s over gRPC, because %s; "+
					"change it, or send over remoting", group.Name, kind.Describe(text), why)
			}
		}
	}

	if excess := findProxyExcess(plan, p); !excess.IsZero() && p.StartsNodes() {
		return excess.Err()
	}
	return nil
}

// explainGRPCRefusal returns why a proxy refuses an attribute whatever its settings are, or i18n.None.
func explainGRPCRefusal(kind workloads.AttributeKind, text string) i18n.Message {
	isTag := kind == workloads.AttributeTag
	switch {
	case strings.ContainsFunc(text, unicode.IsControl):
		return i18n.Sprintf("it has a control character")
	case isTag && strings.Contains(text, "|"):
		return i18n.Sprintf("it has a `|`")
	case (isTag || kind == workloads.AttributeKey) && workloads.IsBlank(text):
		return i18n.Sprintf("it has only spaces")
	}
	return i18n.None
}

// warnProxyLimits warns of attributes that exceed the default limits of a proxy that the run does not start. No request
// reveals whether that proxy has higher limits, so this cannot be an error.
func warnProxyLimits(plan *workloads.Plan, p *profiles.Profile) []i18n.Message {
	if p.Protocol != profiles.GRPC || p.StartsNodes() {
		return nil
	}

	excess := findProxyExcess(plan, p)
	if excess.IsZero() {
		return nil
	}
	return []i18n.Message{i18n.Coded("proxy.defaultLimit", "sends fail if the proxy has its default settings: %s", excess)}
}

// findProxyExcess describes the first of a proxy's configurable limits that the plan exceeds, or returns i18n.None.
func findProxyExcess(plan *workloads.Plan, p *profiles.Profile) i18n.Message {
	for i := range plan.Producers {
		group := &plan.Producers[i]
		bytes, properties := measureAttributes(group)
		key := len(group.LongestKey())

		if limit := proxyLimit(p, "maxUserPropertySize", 16<<10); limit > 0 && bytes > limit {
			return i18n.Sprintf("producer group %s: the key, tag and properties of a message have up to %d {byte|bytes}, and over gRPC "+
				"the proxy's maxUserPropertySize allows %d; shorten them, or raise that setting", group.Name, bytes, limit)
		}
		if limit := proxyLimit(p, "userPropertyMaxNum", 128); limit > 0 && properties > limit {
			return i18n.Sprintf("producer group %s: a message has up to %d {property|properties}, and over gRPC the proxy's "+
				"userPropertyMaxNum allows %d; leave some out, or raise that setting", group.Name, properties, limit)
		}
		if limit := proxyLimit(p, "maxMessageGroupSize", 64); limit > 0 && group.Ordered && key >= limit {
			return i18n.Sprintf("producer group %s: the keys of its ordered messages have up to %d {byte|bytes}, and over gRPC the "+
				"proxy's maxMessageGroupSize allows %d; shorten them, or raise that setting", group.Name, key, limit-1)
		}
	}

	return i18n.None
}

// measureAttributes is Producer.LargestAttributes with the properties that the run adds.
func measureAttributes(group *workloads.Producer) (bytes, properties int) {
	bytes, properties = group.LargestAttributes()
	if group.Content.Kind.IsVerbatim() || group.Size.LowerBound() < workloads.IdentitySize {
		bytes += len(driver.IdentityProperty) + 2*workloads.IdentitySize
		properties++
	}
	if group.Transaction.Enabled() {
		bytes += len(driver.CheckProperty) + len(driver.TxRollback.Name())
		properties++
	}
	return bytes, properties
}

// proxyLimit returns a numeric setting of the profile's first proxy. A value that is not a number is reported when the
// settings are checked, and counts as the default here.
func proxyLimit(p *profiles.Profile, key string, defaultValue int) int {
	text := p.ProxySettings[key]
	for i := range p.Nodes {
		if p.Nodes[i].IsProxy() {
			text = cmp.Or(p.Nodes[i].Settings[key], text)
			break
		}
	}

	if limit, err := strconv.Atoi(text); err == nil {
		return limit
	}
	return defaultValue
}
