package auth

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"rmqbench/refbroker/protocol"
)

// action is a set of actions on a resource.
type action uint16

const (
	actAll action = 1 << iota
	actPub
	actSub
	actCreate
	actUpdate
	actDelete
	actGet
	actList
)

// actions are the names of the bits, in their order.
var actions = []string{"All", "Pub", "Sub", "Create", "Update", "Delete", "Get", "List"}

// kind is the type of a resource.
type kind uint8

const (
	anyKind kind = iota
	clusterKind
	namespaceKind
	topicKind
	groupKind
)

var kinds = []string{"Any", "Cluster", "Namespace", "Topic", "Group"}

// pattern says how a rule matches names.
type pattern uint8

const (
	literal pattern = iota
	prefixed
	anyName
)

// rule is a parsed ACL entry.
type rule struct {
	kind    kind
	pattern pattern
	name    string
	actions action
	from    []netip.Prefix // none: anywhere
	deny    bool
}

// The policies of an ACL. Default entries apply only if no custom entry matches.
const (
	policyCustom  = "Custom"
	policyDefault = "Default"
)

// The decisions of an entry.
const (
	allow = "Allow"
	deny  = "Deny"
)

// indexFold returns the index of a name, ignoring case.
func indexFold(names []string, name string) int {
	return slices.IndexFunc(names, func(n string) bool { return protocol.EqualsIgnoreCase(n, name) })
}

// parseResource reads Topic:name, Topic:begin*, Topic:* or * for everything.
func parseResource(text string) (r rule, ok bool) {
	if text == "*" {
		return rule{pattern: anyName}, true
	}

	of, name, _ := strings.Cut(text, ":")
	at := indexFold(kinds, of)
	if at < 0 {
		return r, false
	}
	if kind(at) == anyKind {
		return rule{pattern: anyName}, true
	}

	r.kind = kind(at)
	begin, _, more := strings.Cut(name, "*")
	switch {
	case name == "*":
		r.pattern = anyName
	case more && strings.HasSuffix(name, "*"):
		r.pattern = prefixed
		r.name = begin
	default:
		r.name = name
	}

	return r, true
}

// resource returns the text that parseResource reads.
func (r *rule) resource() string {
	if r.kind == anyKind {
		return "*"
	}
	if r.pattern == literal {
		return kinds[r.kind] + ":" + r.name
	}
	return kinds[r.kind] + ":" + r.name + "*"
}

func parseEntry(e *protocol.PolicyEntryInfo) (rule, error) {
	r, ok := parseResource(e.Resource)
	if !ok {
		return r, reject("The resource is null.")
	}

	for _, name := range e.Actions {
		if protocol.EqualsIgnoreCase(name, "Any") {
			return r, reject("The actions can not be Any.")
		}
		if at := indexFold(actions, name); at >= 0 {
			r.actions |= 1 << at
		}
	}

	if r.actions == 0 {
		return r, reject("The actions is empty.")
	}

	for _, text := range e.SourceIPs {
		prefix, err := parsePrefix(text)
		if err != nil {
			return r, reject("The source ip is invalid.")
		}
		r.from = append(r.from, prefix)
	}

	r.deny = protocol.EqualsIgnoreCase(e.Decision, deny)
	if !r.deny && !protocol.EqualsIgnoreCase(e.Decision, allow) {
		return r, reject("The decision is null or illegal.")
	}
	return r, nil
}

func parsePrefix(text string) (netip.Prefix, error) {
	if strings.Contains(text, "/") {
		return netip.ParsePrefix(text)
	}
	addr, err := netip.ParseAddr(text)
	if err != nil {
		return netip.Prefix{}, err
	}
	return addr.Prefix(addr.BitLen())
}

// parsePolicies returns the rules of an ACL, ordered so that the first one that matches a request decides.
func parsePolicies(policies []protocol.PolicyInfo) ([]rule, error) {
	var all []rule
	for _, policy := range []string{policyCustom, policyDefault} {
		var rules []rule
		for i := range policies {
			for j := range policies[i].Entries {
				r, err := parseEntry(&policies[i].Entries[j])
				if err != nil {
					return nil, err
				}
				if protocol.EqualsIgnoreCase(policies[i].PolicyType, policyDefault) == (policy == policyDefault) {
					rules = append(rules, r)
				}
			}
		}

		slices.SortStableFunc(rules, compareRules)
		all = append(all, rules...)
	}

	return all, nil
}

// compareRules sorts the rule that takes precedence first: whole names, then prefixes, then all names of a kind,
// then everything. Of two prefixes the longer one takes precedence, as in Java 5.5.0.
func compareRules(a, b rule) int {
	if (a.kind == anyKind) != (b.kind == anyKind) {
		return cmp.Compare(b.kind, a.kind)
	}
	if order := cmp.Or(cmp.Compare(a.pattern, b.pattern), cmp.Compare(len(b.name), len(a.name))); order != 0 || a.deny == b.deny {
		return order
	}
	if a.deny {
		return -1
	}

	return 1
}

// ruleFor returns the rule that decides a permission, or nil if none matches. For each action the first
// matching rule decides. One allowed action is enough, and then that rule is returned.
func (u *User) ruleFor(n *Permission, from netip.Addr) (denied *rule) {
	open := n.actions
	for i := range u.rules {
		r := &u.rules[i]
		if r.actions&(open|actAll) == 0 || !r.matches(n) || !r.isFrom(from) {
			continue
		}
		if !r.deny {
			return r
		}

		denied = r
		open &^= r.actions
		if open == 0 || r.actions&actAll != 0 {
			return denied
		}
	}

	return denied
}

// matches reports whether a rule applies to a resource.
func (r *rule) matches(n *Permission) bool {
	if r.kind != anyKind && r.kind != n.kind {
		return false
	}

	switch r.pattern {
	case literal:
		return r.name == n.name
	case prefixed:
		return strings.HasPrefix(n.name, r.name)
	}

	return true
}

func (r *rule) isFrom(addr netip.Addr) bool {
	addr = addr.Unmap().WithZone("")
	return len(r.from) == 0 || slices.ContainsFunc(r.from, func(p netip.Prefix) bool { return p.Contains(addr) })
}
