package main

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rmqbench/refbroker/protocol"
)

// copied are the flags of commands that copy. Each broker has users and lists of its own:
// what changes them goes to slaves, too, and what shows them asks masters.
var copied = flags{
	{"f", "fromBroker", "`HOST:PORT` of the broker that has them", required},
	{"t", "toBroker", "`HOST:PORT` of the broker that is to have them", required},
}

var (
	ofUser   = flag{"u", "username", "name of the user, the access key of clients", required}
	userType = flag{"t", "userType", "Super or Normal", 0}
	subject  = flag{"s", "subject", "the user, as User:NAME", required}
	access   = slices.Concat(oneOrAll, flags{
		subject,
		{"r", "resources", "what it is about, with commas: Topic:NAME, Group:BEGIN*, Cluster:* or * for everything", required},
		{"a", "actions", "what is done with it, with commas: Pub, Sub, Create, Update, Delete, Get, List or All", required},
		{"d", "decision", "Allow or Deny", required},
		{"i", "sourceIp", "only from these addresses or networks, with commas", 0},
	})
)

var userCommands = []command{
	{name: "createUser", about: "create a user", flags: slices.Concat(oneOrAll, flags{
		ofUser, {"p", "password", "the user's password, the secret key of clients", required}, userType,
	}), run: createUser},
	{name: "updateUser", about: "change a user; what is not given stays", flags: slices.Concat(oneOrAll, flags{
		ofUser, {"p", "password", "another password", some}, {"t", "userType", userType.about, some}, {"s", "userStatus", "enable or disable", some},
	}), run: updateUser},
	{name: "deleteUser", about: "delete a user with the access control list", flags: slices.Concat(oneOrAll, flags{ofUser}), run: deleteUser},
	{name: "getUser", about: "show a user, with the password", flags: slices.Concat(oneOrMasters, flags{{"u", "username", "name of the user", 0}}), run: getUser},
	{name: "listUser", about: "show users, with their passwords", flags: slices.Concat(oneOrMasters, flags{
		{"f", "filter", "only names with this in them", 0},
	}), run: listUser},
	{name: "copyUser", about: "copy users from one broker to another", flags: slices.Concat(copied, flags{
		{"u", "usernames", "only these, with commas", 0},
	}), run: copyUser},
	{name: "createAcl", about: "add rules on what a user may do", flags: access, run: grant("create", protocol.CodeAuthCreateACL)},
	{name: "updateAcl", about: "replace the rules of a user on these resources", flags: access, run: grant("update", protocol.CodeAuthUpdateACL)},
	{name: "deleteAcl", about: "delete the rules of a user, or those on some resources", flags: slices.Concat(oneOrAll, flags{
		subject, {"r", "resources", "only the rules on these resources, with commas", 0},
	}), run: deleteACL},
	{name: "getAcl", about: "show what a user may do", flags: slices.Concat(oneOrMasters, flags{{"s", "subject", "the user, as User:NAME", 0}}), run: getACL},
	{name: "listAcl", about: "show what users may do", flags: slices.Concat(oneOrMasters, flags{
		{"s", "subject", "only subjects with this in them", 0},
		{"r", "resource", "only resources with this in them", 0},
	}), run: listACL},
	{name: "copyAcl", about: "copy access control lists from one broker to another", flags: slices.Concat(copied, flags{
		{"s", "subjects", "only of these, with commas", 0},
	}), run: copyACL},
	{name: "updateAclConfig", about: "create or change an account of brokers with aclEnable, up to RocketMQ 5.3.2", flags: slices.Concat(oneOrAll, flags{
		{"a", "accessKey", "name of the account", required},
		{"s", "secretKey", "its password", required},
		{"w", "whiteRemoteAddress", "addresses from which it needs no signature", 0},
		{"i", "defaultTopicPerm", "for topics that are not named: DENY, PUB, SUB or PUB|SUB", 0},
		{"u", "defaultGroupPerm", "the same for groups", 0},
		{"t", "topicPerms", "what it may do with topics, such as a=DENY,b=SUB", 0},
		{"g", "groupPerms", "the same with groups", 0},
		{"m", "admin", "true: it may do everything", yesNo},
	}), run: updateOldAccount},
	{name: "deleteAclConfig", alias: "deleteAccessConfig", about: "delete an account of brokers with aclEnable, up to RocketMQ 5.3.2", flags: slices.Concat(oneOrAll, flags{
		{"a", "accessKey", "name of the account", required},
	}), run: deleteOldAccount},
	{name: "updateGlobalWhiteAddr", about: "set the addresses from which brokers with aclEnable accept requests without a signature", flags: slices.Concat(oneOrAll, flags{
		{"g", "globalWhiteRemoteAddresses", "addresses, with commas, such as 10.10.103.*", required},
		{"p", "aclFileFullPath", "the file of the broker to write them to", 0},
	}), run: updateOldAddresses},
}

// words returns an error if a flag has others than these, with commas between them. Java's brokers
// ignore those, and say that they did what they were told.
func (c *call) words(short string, known ...string) error {
	for _, word := range c.list(short) {
		if !slices.ContainsFunc(known, func(k string) bool { return strings.EqualFold(k, word) }) {
			return usagef("-%s %s: want %s", short, word, strings.Join(known, ", "))
		}
	}
	return nil
}

func createUser(c *call) error {
	if err := c.words("t", "Super", "Normal"); err != nil {
		return err
	}
	user := protocol.UserInfo{Username: c.given["u"], Password: c.given["p"], UserType: c.given["t"]}
	return c.tell(true, "create user to %s success.\n", protocol.CodeAuthCreateUser, fields("username", user.Username), protocol.Marshal(&user))
}

func updateUser(c *call) error {
	if err := cmp.Or(c.words("t", "Super", "Normal"), c.words("s", "enable", "disable")); err != nil {
		return err
	}
	user := protocol.UserInfo{Username: c.given["u"], Password: c.given["p"], UserType: c.given["t"], UserStatus: c.given["s"]}
	return c.tell(true, "update user to %s success.\n", protocol.CodeAuthUpdateUser, fields("username", user.Username), protocol.Marshal(&user))
}

func deleteUser(c *call) error {
	name := c.given["u"]
	addrs, err := c.chosen(true)
	return errors.Join(err, each(addrs, func(addr string) error {
		// Java's brokers report success for an unknown user. If the question is refused, the request decides.
		if user, err := found[protocol.UserInfo](c, addr, protocol.CodeAuthGetUser, "username", name); err == nil && user.Username == "" {
			return fmt.Errorf("%s has no user %s", addr, name)
		}
		_, err := c.ask(addr, protocol.CodeAuthDeleteUser, fields("username", name), nil)
		if err == nil {
			c.printf("delete user to %s success.\n", addr)
		}
		return err
	}))
}

// found asks a broker for what may not exist: then the answer is empty, and so is what is returned.
func found[T any](c *call, addr string, code protocol.RequestCode, f ...string) (v T, err error) {
	resp, err := c.ask(addr, code, fields(f...), nil)
	if err != nil || len(resp.Body) == 0 {
		return v, err
	}
	return read[T](resp, c.who.Unseal(resp))
}

const userFormat = "%-16s  %-22s  %-22s  %-22s\n"

func (c *call) printUsers(users []protocol.UserInfo) {
	c.printf(userFormat, "#UserName", "#Password", "#UserType", "#UserStatus")
	for _, u := range users {
		c.printf(userFormat, u.Username, cmp.Or(u.Password, "null"), cmp.Or(u.UserType, "null"), cmp.Or(u.UserStatus, "null"))
	}
}

// firstWith asks the masters one after the other until one has something to show.
func (c *call) firstWith(show func(addr string) (shown bool, err error)) error {
	addrs, err := c.chosen(false)
	for _, addr := range addrs {
		shown, failed := show(addr)
		if shown {
			return failed
		}
		err = errors.Join(err, failed)
	}
	return err
}

func getUser(c *call) error {
	return c.firstWith(func(addr string) (bool, error) {
		user, err := found[protocol.UserInfo](c, addr, protocol.CodeAuthGetUser, "username", c.given["u"])
		if user.Username == "" {
			return false, err
		}
		c.printUsers([]protocol.UserInfo{user})
		return true, err
	})
}

func listUser(c *call) error {
	return c.firstWith(func(addr string) (bool, error) {
		users, err := found[[]protocol.UserInfo](c, addr, protocol.CodeAuthListUser, "filter", c.given["f"])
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

// list returns the items of a flag that takes several, with commas between them.
func (c *call) list(short string) []string {
	var all []string
	for item := range strings.SplitSeq(c.given[short], ",") {
		if item != "" {
			all = append(all, protocol.Trim(item))
		}
	}
	return all
}

func copyUser(c *call) error {
	from, to, names := c.given["f"], c.given["t"], c.list("u")
	if !c.has("u") {
		users, err := found[[]protocol.UserInfo](c, from, protocol.CodeAuthListUser)
		if err != nil {
			return err
		}
		for _, u := range users {
			names = append(names, u.Username)
		}
	}
	return each(names, func(name string) error {
		user, err := found[protocol.UserInfo](c, from, protocol.CodeAuthGetUser, "username", name)
		switch {
		case err != nil:
			return err
		case user.Username == "":
			return fmt.Errorf("%s has no user %s", from, name)
		case user.Password == "": // a user that exists there would keep another one
			return fmt.Errorf("%s tells the password of %s to superusers only", from, name)
		}
		old, err := found[protocol.UserInfo](c, to, protocol.CodeAuthGetUser, "username", name)
		if err != nil {
			return err
		}
		code := protocol.CodeAuthUpdateUser
		if old.Username == "" {
			code = protocol.CodeAuthCreateUser
		}
		if _, err = c.ask(to, code, fields("username", name), protocol.Marshal(&user)); err == nil {
			c.printf("copy user of %s from %s to %s success.\n", name, from, to)
		}
		return err
	})
}

// grant returns a command that creates or updates an access control list.
func grant(verb string, code protocol.RequestCode) func(*call) error {
	return func(c *call) error {
		if err := c.words("a", "Pub", "Sub", "Create", "Update", "Delete", "Get", "List", "All"); err != nil {
			return err
		}
		var policy protocol.PolicyInfo
		for _, resource := range c.list("r") {
			policy.Entries = append(policy.Entries, protocol.PolicyEntryInfo{
				Resource: resource, Actions: c.list("a"), SourceIPs: c.list("i"), Decision: c.given["d"],
			})
		}
		list := protocol.ACLInfo{Subject: c.given["s"], Policies: []protocol.PolicyInfo{policy}}
		return c.tell(true, verb+" acl to %s success.\n", code, fields("subject", list.Subject), protocol.Marshal(&list))
	}
}

// resourceForm is that of a resource. Java's brokers take any other text for all resources.
var resourceForm = regexp.MustCompile(`^(?i:\*|(cluster|namespace|topic|group):.+)$`)

func deleteACL(c *call) error {
	const done = "delete acl to %s success.\n"
	if !c.has("r") {
		return c.tell(true, done, protocol.CodeAuthDeleteACL, fields("subject", c.given["s"]), nil)
	}
	resources := strings.Split(c.given["r"], ",")
	for i, r := range resources {
		if resources[i] = protocol.Trim(r); !resourceForm.MatchString(resources[i]) {
			return usagef("-r %s: want Topic:NAME, Group:BEGIN*, Cluster:* or *, with commas", c.given["r"])
		}
	}
	addrs, err := c.chosen(true)
	return errors.Join(err, each(addrs, func(addr string) error {
		return each(resources, func(resource string) error { // brokers take only one at a time
			err := c.deleteEntry(addr, c.given["s"], resource)
			if err == nil {
				c.printf(done, addr)
			}
			return err
		})
	}))
}

// deleteEntry deletes the entry for a resource that is in force: the custom one, else the default one.
// It looks for the entry first, because Java's brokers search only the policy that is named, and
// report success if they find nothing. If that question is refused, the request decides.
func (c *call) deleteEntry(addr, subject, resource string) error {
	request := fields("subject", subject, "resource", resource)
	if list, err := found[protocol.ACLInfo](c, addr, protocol.CodeAuthGetACL, "subject", subject); err == nil {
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
		if len(policies) == 1 && policies[0].PolicyType != "" {
			request.Set("policyType", policies[0].PolicyType)
		}
	}
	_, err := c.ask(addr, protocol.CodeAuthDeleteACL, request, nil)
	return err
}

const aclFormat = "%-16s  %-10s  %-22s  %-20s  %-24s  %-10s\n"

func (c *call) printACLs(lists []protocol.ACLInfo) {
	c.printf(aclFormat, "#Subject", "#PolicyType", "#Resource", "#Actions", "#SourceIp", "#Decision")
	for _, list := range lists {
		if len(list.Policies) == 0 {
			c.printf(aclFormat, list.Subject, "", "", "", "", "")
		}
		for _, p := range list.Policies {
			for _, e := range p.Entries {
				c.printf(aclFormat, list.Subject, cmp.Or(p.PolicyType, "null"), e.Resource, inBrackets(e.Actions), inBrackets(e.SourceIPs), cmp.Or(e.Decision, "null"))
			}
		}
	}
}

// inBrackets writes a list as Java does.
func inBrackets(list []string) string {
	if list == nil {
		return "null"
	}
	return fmt.Sprintf("[%s]", strings.Join(list, ", "))
}

func getACL(c *call) error {
	addrs, err := c.chosen(false)
	if err != nil {
		return err
	}
	return each(addrs, func(addr string) error {
		list, err := found[protocol.ACLInfo](c, addr, protocol.CodeAuthGetACL, "subject", c.given["s"])
		if list.Subject != "" {
			c.printACLs([]protocol.ACLInfo{list})
		}
		return err
	})
}

func listACL(c *call) error {
	addrs, err := c.chosen(false)
	if err != nil {
		return err
	}
	return each(addrs, func(addr string) error {
		lists, err := found[[]protocol.ACLInfo](c, addr, protocol.CodeAuthListACL, "subjectFilter", c.given["s"], "resourceFilter", c.given["r"])
		if len(lists) > 0 {
			c.printACLs(lists)
		}
		return err
	})
}

func copyACL(c *call) error {
	from, to, subjects := c.given["f"], c.given["t"], c.list("s")
	if !c.has("s") {
		lists, err := found[[]protocol.ACLInfo](c, from, protocol.CodeAuthListACL)
		if err != nil {
			return err
		}
		for _, list := range lists {
			subjects = append(subjects, list.Subject)
		}
	}
	return each(subjects, func(subject string) error {
		list, err := found[protocol.ACLInfo](c, from, protocol.CodeAuthGetACL, "subject", subject)
		if err == nil && list.Subject == "" {
			err = fmt.Errorf("%s has no access control list of %s", from, subject)
		}
		if err != nil {
			return err
		}
		// Brokers do the same for a list that they have and for one that they do not.
		if _, err = c.ask(to, protocol.CodeAuthUpdateACL, fields("subject", subject), protocol.Marshal(&list)); err == nil {
			c.printf("copy acl of %s from %s to %s success.\n", subject, from, to)
		}
		return err
	})
}

// updateOldAccount, deleteOldAccount and updateOldAddresses are about access control as it
// was before RocketMQ 5.3, which brokers have with aclEnable=true up to 5.3.2.
func updateOldAccount(c *call) error {
	f := fields("accessKey", c.given["a"], "secretKey", c.given["s"], "admin", strconv.FormatBool(c.yes("m", false)))
	for short, key := range map[string]string{"w": "whiteRemoteAddress", "i": "defaultTopicPerm", "u": "defaultGroupPerm", "t": "topicPerms", "g": "groupPerms"} {
		if c.has(short) {
			f.Set(key, c.given[short])
		}
	}
	err := c.tell(true, "create or update plain access config to %s success.\n", protocol.CodeUpdateAndCreateACLConfig, f, nil)
	if err == nil {
		c.printf("PlainAccessConfig{accessKey='%s', whiteRemoteAddress='%s', admin=%t, defaultTopicPerm='%s', defaultGroupPerm='%s', topicPerms=%s, groupPerms=%s}",
			c.given["a"], c.or("w", "null"), c.yes("m", false), c.or("i", "null"), c.or("u", "null"), inBrackets(c.list("t")), inBrackets(c.list("g")))
	}
	return err
}

func deleteOldAccount(c *call) error {
	err := c.tell(true, "delete plain access config account from %s success.\n", protocol.CodeDeleteACLConfig, fields("accessKey", c.given["a"]), nil)
	if err == nil {
		c.printf("account's accessKey is:%s", c.given["a"])
	}
	return err
}

func updateOldAddresses(c *call) error {
	return c.tell(true, "update global white remote addresses to %s success.\n", protocol.CodeUpdateGlobalWhiteAddrsConfig,
		fields("globalWhiteAddrs", c.given["g"], "aclFileFullPath", c.given["p"]), nil)
}
