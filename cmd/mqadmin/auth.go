package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
)

// copyFlags are the flags of copyUser and copyAcl. Brokers do not share users and access control lists, so
// commands that change them also go to slaves, while commands that show them query masters.
var copyFlags = flags{
	{"f", "fromBroker", "`HOST:PORT` of the source broker", required},
	{"t", "toBroker", "`HOST:PORT` of the target broker", required},
}

var (
	usernameFlag = flag{"u", "username", "name of the user, the access key of clients", required}
	userTypeFlag = flag{"t", "userType", "Super or Normal", 0}
	subjectFlag  = flag{"s", "subject", "the user, as User:NAME", required}
	aclFlags     = slices.Concat(brokerOrAllFlags, flags{
		subjectFlag,
		{"r", "resources", "resources, separated by commas: Topic:NAME, Group:BEGIN*, Cluster:* or * for everything", required},
		{"a", "actions", "actions, separated by commas: Pub, Sub, Create, Update, Delete, Get, List or All", required},
		{"d", "decision", "Allow or Deny", required},
		{"i", "sourceIp", "only from these addresses or networks, separated by commas", 0},
	})
)

var userCommands = []command{
	{
		name:    "createUser",
		summary: "create a user",
		flags: slices.Concat(brokerOrAllFlags, flags{
			usernameFlag,
			{"p", "password", "the user's password, the secret key of clients", required},
			userTypeFlag,
		}),
		run: putUserCommand("create", admin.Client.CreateUser),
	},
	{
		name:    "updateUser",
		summary: "change a user; omitted settings are kept",
		flags: slices.Concat(brokerOrAllFlags, flags{
			usernameFlag,
			{"p", "password", "another password", anyOf},
			{"t", "userType", userTypeFlag.usage, anyOf},
			{"s", "userStatus", "enable or disable", anyOf},
		}),
		run: putUserCommand("update", admin.Client.UpdateUser),
	},
	{
		name:    "deleteUser",
		summary: "delete a user with the access control list",
		flags:   slices.Concat(brokerOrAllFlags, flags{usernameFlag}),
		run:     deleteUser,
	},
	{
		name:    "getUser",
		summary: "show a user, with the password",
		flags:   slices.Concat(brokerOrMastersFlags, flags{{"u", "username", "name of the user", 0}}),
		run:     getUser,
	},
	{
		name:    "listUser",
		summary: "show users, with their passwords",
		flags: slices.Concat(brokerOrMastersFlags, flags{
			{"f", "filter", "only names that contain this text", 0},
		}),
		run: listUser,
	},
	{
		name:    "copyUser",
		summary: "copy users from one broker to another",
		flags: slices.Concat(copyFlags, flags{
			{"u", "usernames", "only these, separated by commas", 0},
		}),
		run: copyUser,
	},
	{
		name:    "createAcl",
		summary: "add entries to the access control list of a user",
		flags:   aclFlags,
		run:     putACLCommand("create", admin.Client.CreateACL),
	},
	{
		name:    "updateAcl",
		summary: "replace the entries of a user for these resources",
		flags:   aclFlags,
		run:     putACLCommand("update", admin.Client.UpdateACL),
	},
	{
		name:    "deleteAcl",
		summary: "delete the access control list of a user, or its entries for some resources",
		flags: slices.Concat(brokerOrAllFlags, flags{
			subjectFlag,
			{"r", "resources", "only the rules on these resources, separated by commas", 0},
		}),
		run: deleteACL,
	},
	{
		name:    "getAcl",
		summary: "show the access control list of a user",
		flags:   slices.Concat(brokerOrMastersFlags, flags{{"s", "subject", "the user, as User:NAME", 0}}),
		run:     getACL,
	},
	{
		name:    "listAcl",
		summary: "show access control lists",
		flags: slices.Concat(brokerOrMastersFlags, flags{
			{"s", "subject", "only subjects that contain this text", 0},
			{"r", "resource", "only resources that contain this text", 0},
		}),
		run: listACL,
	},
	{
		name:    "copyAcl",
		summary: "copy access control lists from one broker to another",
		flags: slices.Concat(copyFlags, flags{
			{"s", "subjects", "only of these, separated by commas", 0},
		}),
		run: copyACL,
	},
	{
		name:    "updateAclConfig",
		summary: "create or change an account of brokers with aclEnable, up to RocketMQ 5.3.2",
		flags: slices.Concat(brokerOrAllFlags, flags{
			{"a", "accessKey", "name of the account", required},
			{"s", "secretKey", "its password", required},
			{"w", "whiteRemoteAddress", "addresses from which it needs no signature", 0},
			{"i", "defaultTopicPerm", "for topics that are not named: DENY, PUB, SUB or PUB|SUB", 0},
			{"u", "defaultGroupPerm", "the same for groups", 0},
			{"t", "topicPerms", "permissions for topics, such as a=DENY,b=SUB", 0},
			{"g", "groupPerms", "permissions for groups", 0},
			{"m", "admin", "true: it may do everything", boolValue},
		}),
		run: updateACLConfig,
	},
	{
		name:    "deleteAclConfig",
		alias:   "deleteAccessConfig",
		summary: "delete an account of brokers with aclEnable, up to RocketMQ 5.3.2",
		flags: slices.Concat(brokerOrAllFlags, flags{
			{"a", "accessKey", "name of the account", required},
		}),
		run: deleteACLConfig,
	},
	{
		name:    "updateGlobalWhiteAddr",
		summary: "set the addresses from which brokers with aclEnable accept requests without a signature",
		flags: slices.Concat(brokerOrAllFlags, flags{
			{"g", "globalWhiteRemoteAddresses", "addresses, separated by commas, such as 10.10.103.*", required},
			{"p", "aclFileFullPath", "the file of the broker to write them to", 0},
		}),
		run: updateGlobalWhiteAddr,
	},
}

// putUserCommand returns a command that creates or updates a user.
func putUserCommand(verb string, put func(admin.Client, context.Context, *protocol.UserInfo) error) func(*invocation) error {
	return func(c *invocation) error {
		if err := cmp.Or(c.checkChoices("t", "Super", "Normal"), c.checkChoices("s", "enable", "disable")); err != nil {
			return err
		}

		user := protocol.UserInfo{
			Username:   c.options["u"],
			Password:   c.options["p"],
			UserType:   c.options["t"],
			UserStatus: c.options["s"],
		}

		return c.forTargets(true, func(addr string) error {
			return c.confirm(put(c.node(addr), c.ctx, &user), "%s user to %s success.\n", verb, addr)
		})
	}
}

func deleteUser(c *invocation) error {
	name := c.options["u"]
	return c.forTargets(true, func(addr string) error {
		// Java's brokers report success for an unknown user, so look first. If the lookup is rejected, try
		// anyway.
		if user, err := c.node(addr).User(c.ctx, name); err == nil && user.Username == "" {
			return fmt.Errorf("%s has no user %s", addr, name)
		}
		err := c.node(addr).DeleteUser(c.ctx, name)
		return c.confirm(err, "delete user to %s success.\n", addr)
	})
}

const userFormat = "%-16s  %-22s  %-22s  %-22s\n"

func (c *invocation) printUsers(users []protocol.UserInfo) {
	c.printf(userFormat, "#UserName", "#Password", "#UserType", "#UserStatus")
	for _, u := range users {
		c.printf(userFormat, u.Username, cmp.Or(u.Password, "null"), cmp.Or(u.UserType, "null"), cmp.Or(u.UserStatus, "null"))
	}
}

// showFirstMaster tries the masters in turn until one has something to show.
func (c *invocation) showFirstMaster(show func(addr string) (shown bool, err error)) error {
	addrs, err := c.targetBrokers(false)
	for _, addr := range addrs {
		shown, failed := show(addr)
		if shown {
			return failed
		}
		err = errors.Join(err, failed)
	}

	return err
}

func getUser(c *invocation) error {
	return c.showFirstMaster(func(addr string) (bool, error) {
		user, err := c.node(addr).User(c.ctx, c.options["u"])
		if user.Username == "" {
			return false, err
		}
		c.printUsers([]protocol.UserInfo{user})
		return true, err
	})
}

func listUser(c *invocation) error {
	return c.showFirstMaster(func(addr string) (bool, error) {
		users, err := c.node(addr).Users(c.ctx, &protocol.ListUsersRequestHeader{Filter: protocol.Some(c.options["f"])})
		if len(users) == 0 {
			return false, err
		}

		c.printUsers(users)
		if c.has("c") {
			c.printf("get user from %s success.\n", addr)
		}
		return true, err
	})
}

func copyUser(c *invocation) error {
	from := c.options["f"]
	to := c.options["t"]

	names := c.commaList("u")
	if !c.has("u") {
		users, err := c.node(from).Users(c.ctx, &protocol.ListUsersRequestHeader{})
		if err != nil {
			return err
		}
		for _, u := range users {
			names = append(names, u.Username)
		}
	}

	return forEach(names, func(name string) error {
		user, err := c.node(from).User(c.ctx, name)
		switch {
		case err != nil:
			return err
		case user.Username == "":
			return fmt.Errorf("%s has no user %s", from, name)
		case user.Password == "": // an existing user on the target would keep its old password
			return fmt.Errorf("%s shows the password of %s to superusers only", from, name)
		}

		old, err := c.node(to).User(c.ctx, name)
		if err != nil {
			return err
		}

		put := c.node(to).UpdateUser
		if old.Username == "" {
			put = c.node(to).CreateUser
		}
		return c.confirm(put(c.ctx, &user), "copy user of %s from %s to %s success.\n", name, from, to)
	})
}

// putACLCommand returns a command that creates or updates an access control list.
func putACLCommand(verb string, put func(admin.Client, context.Context, *protocol.ACLInfo) error) func(*invocation) error {
	return func(c *invocation) error {
		if err := c.checkChoices("a", "Pub", "Sub", "Create", "Update", "Delete", "Get", "List", "All"); err != nil {
			return err
		}

		var policy protocol.PolicyInfo
		for _, resource := range c.commaList("r") {
			policy.Entries = append(policy.Entries, protocol.PolicyEntryInfo{
				Resource:  resource,
				Actions:   c.commaList("a"),
				SourceIPs: c.commaList("i"),
				Decision:  c.options["d"],
			})
		}

		list := protocol.ACLInfo{Subject: c.options["s"], Policies: []protocol.PolicyInfo{policy}}
		return c.forTargets(true, func(addr string) error {
			return c.confirm(put(c.node(addr), c.ctx, &list), "%s acl to %s success.\n", verb, addr)
		})
	}
}

// resourcePattern matches a valid resource. Java's brokers treat any other text as "all resources".
var resourcePattern = regexp.MustCompile(`^(?i:\*|(cluster|namespace|topic|group):.+)$`)

func deleteACL(c *invocation) error {
	const done = "delete acl to %s success.\n"
	if !c.has("r") {
		return c.sendToTargets(true, done, protocol.NewRequest(protocol.CodeAuthDeleteACL,
			&protocol.DeleteACLRequestHeader{Subject: c.options["s"]}))
	}

	resources := strings.Split(c.options["r"], ",")
	for i, r := range resources {
		resources[i] = protocol.Trim(r)
		if !resourcePattern.MatchString(resources[i]) {
			return usagef("-r %s: want Topic:NAME, Group:BEGIN*, Cluster:* or *, separated by commas", c.options["r"])
		}
	}

	return c.forTargets(true, func(addr string) error {
		return forEach(resources, func(resource string) error { // brokers take only one at a time
			err := c.deleteEntry(addr, c.options["s"], resource)
			return c.confirm(err, done, addr)
		})
	})
}

// deleteEntry deletes the effective entry for a resource: the custom one, or else the default one. It looks the
// entry up first, because Java's brokers search only the named policy and report success if they find nothing.
// If the lookup is rejected, it tries the deletion anyway.
func (c *invocation) deleteEntry(addr, subject, resource string) error {
	request := &protocol.DeleteACLRequestHeader{Subject: subject, Resource: resource}
	if list, err := c.node(addr).ACL(c.ctx, subject); err == nil {
		kind, name, _ := strings.Cut(resource, ":")
		policies := slices.DeleteFunc(list.Policies, func(p protocol.PolicyInfo) bool {
			return !slices.ContainsFunc(p.Entries, func(e protocol.PolicyEntryInfo) bool {
				k, n, _ := strings.Cut(e.Resource, ":")
				return strings.EqualFold(k, kind) && n == name
			})
		})
		if len(policies) == 0 {
			return fmt.Errorf("%s has no entry for %s in the access control list of %s", addr, resource, subject)
		}
		if len(policies) == 1 {
			request.PolicyType = policies[0].PolicyType
		}
	}

	return c.node(addr).DeleteACL(c.ctx, request)
}

const aclFormat = "%-16s  %-10s  %-22s  %-20s  %-24s  %-10s\n"

func (c *invocation) printACLs(lists []protocol.ACLInfo) {
	c.printf(aclFormat, "#Subject", "#PolicyType", "#Resource", "#Actions", "#SourceIp", "#Decision")

	for _, list := range lists {
		if len(list.Policies) == 0 {
			c.printf(aclFormat, list.Subject, "", "", "", "", "")
		}

		for _, p := range list.Policies {
			for _, e := range p.Entries {
				c.printf(aclFormat, list.Subject, cmp.Or(p.PolicyType, "null"), e.Resource, formatList(e.Actions),
					formatList(e.SourceIPs), cmp.Or(e.Decision, "null"))
			}
		}
	}
}

func getACL(c *invocation) error {
	return c.forTargets(false, func(addr string) error {
		list, err := c.node(addr).ACL(c.ctx, c.options["s"])
		if list.Subject != "" {
			c.printACLs([]protocol.ACLInfo{list})
		}
		return err
	})
}

func listACL(c *invocation) error {
	return c.forTargets(false, func(addr string) error {
		lists, err := c.node(addr).ACLs(c.ctx, &protocol.ListACLsRequestHeader{
			SubjectFilter: protocol.Some(c.options["s"]), ResourceFilter: protocol.Some(c.options["r"]),
		})
		if len(lists) > 0 {
			c.printACLs(lists)
		}
		return err
	})
}

func copyACL(c *invocation) error {
	from := c.options["f"]
	to := c.options["t"]

	subjects := c.commaList("s")
	if !c.has("s") {
		lists, err := c.node(from).ACLs(c.ctx, &protocol.ListACLsRequestHeader{})
		if err != nil {
			return err
		}
		for _, list := range lists {
			subjects = append(subjects, list.Subject)
		}
	}

	return forEach(subjects, func(subject string) error {
		list, err := c.node(from).ACL(c.ctx, subject)
		if err == nil && list.Subject == "" {
			err = fmt.Errorf("%s has no access control list of %s", from, subject)
		}
		if err != nil {
			return err
		}

		// An update also creates a list that does not exist.
		return c.confirm(c.node(to).UpdateACL(c.ctx, &list), "copy acl of %s from %s to %s success.\n", subject, from, to)
	})
}

// updateACLConfig, deleteACLConfig and updateGlobalWhiteAddr manage ACL 1.0 (aclEnable=true, up to RocketMQ
// 5.3.2).
func updateACLConfig(c *invocation) error {
	request := protocol.NewRequest(protocol.CodeUpdateAndCreateACLConfig, &protocol.CreateAccessConfigRequestHeader{
		AccessKey:          c.options["a"],
		SecretKey:          c.options["s"],
		Admin:              c.bool("m", false),
		WhiteRemoteAddress: c.options["w"],
		DefaultTopicPerm:   c.options["i"],
		DefaultGroupPerm:   c.options["u"],
		TopicPerms:         c.options["t"],
		GroupPerms:         c.options["g"],
	})

	err := c.sendToTargets(true, "create or update plain access config to %s success.\n", request)
	return c.confirm(err, "PlainAccessConfig{accessKey='%s', whiteRemoteAddress='%s', admin=%t, "+
		"defaultTopicPerm='%s', defaultGroupPerm='%s', topicPerms=%s, groupPerms=%s}",
		c.options["a"], c.valueOr("w", "null"), c.bool("m", false), c.valueOr("i", "null"), c.valueOr("u", "null"),
		formatList(c.commaList("t")), formatList(c.commaList("g")))
}

func deleteACLConfig(c *invocation) error {
	err := c.sendToTargets(true, "delete plain access config account from %s success.\n",
		protocol.NewRequest(protocol.CodeDeleteACLConfig, &protocol.DeleteAccessConfigRequestHeader{AccessKey: c.options["a"]}))
	return c.confirm(err, "account's accessKey is:%s", c.options["a"])
}

func updateGlobalWhiteAddr(c *invocation) error {
	return c.sendToTargets(true, "update global white remote addresses to %s success.\n",
		protocol.NewRequest(protocol.CodeUpdateGlobalWhiteAddrsConfig,
			&protocol.UpdateGlobalWhiteAddrsConfigRequestHeader{GlobalWhiteAddrs: c.options["g"], ACLFileFullPath: c.options["p"]}))
}
