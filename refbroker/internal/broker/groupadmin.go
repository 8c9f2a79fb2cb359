package broker

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// updateGroup handles UPDATE_AND_CREATE_SUBSCRIPTIONGROUP.
func (ad *administration) updateGroup(r *remoting.Request) {
	var c protocol.SubscriptionGroupConfig
	if err := protocol.UnmarshalRequest(r.Body, &c); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	ad.storeGroups(r, c)
}

// updateGroupList handles UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST.
func (ad *administration) updateGroupList(r *remoting.Request) {
	var list protocol.SubscriptionGroupList
	if err := protocol.UnmarshalRequest(r.Body, &list); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	ad.storeGroups(r, list.GroupConfigList...)
}

// storeGroups stores all of the groups, or none if one of them cannot be stored.
func (ad *administration) storeGroups(r *remoting.Request, all ...protocol.SubscriptionGroupConfig) {
	for i := range all {
		if remark := checkGroup(&all[i]); remark != "" {
			r.Error(protocol.RespSystemError, remark)
			return
		}
		if lightGroup(all[i].GroupName, ad.config()) != nil {
			r.Error(protocol.RespInvalidParameter, "the group["+all[i].GroupName+"] is of a light message queue, and has no settings")
			return
		}
	}
	if err := ad.groups.admit(0, all...); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	ad.groups.update(all...)
	r.Reply(r.Response())
}

// checkGroup returns why a group cannot be stored, or "". The name must be possible in the
// name of a folder, because the group's topics have it in theirs; otherwise administrators
// may use names that clients may not. Attributes are changes ("+key", "-key"), and RocketMQ
// 5.3 has no keys for groups.
func checkGroup(c *protocol.SubscriptionGroupConfig) string {
	if name := c.GroupName; name == "" || len(name) > protocol.MaxGroupName || !store.IsValidDirName(name) {
		return "the group name [" + name + "] is blank, too long or cannot be part of a file name"
	}
	if c.RetryQueueNums > mostQueues {
		return fmt.Sprintf("the retry topic of the group[%s] would have %d queues, want %d at most", c.GroupName, c.RetryQueueNums, mostQueues)
	}
	if changes := slices.Sorted(maps.Keys(c.Attributes)); len(changes) > 0 {
		return "unsupported key: " + strings.TrimLeft(changes[0], "+-")
	}
	return ""
}

// allGroups handles GET_ALL_SUBSCRIPTIONGROUP_CONFIG.
func (ad *administration) allGroups(r *remoting.Request) {
	table := ad.groups.snapshot()
	page, fields := cut(groupPages, r.Fields, table.DataVersion, table.SubscriptionGroupTable)
	table.SubscriptionGroupTable = page
	replyPage(r, fields, &table)
}

// groupConfig handles GET_SUBSCRIPTIONGROUP_CONFIG.
func (ad *administration) groupConfig(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	name := f.String("group")
	g := ad.groups.find(name)
	if g == nil {
		r.Error(protocol.RespSubscriptionGroupNotExist, ad.groups.whyMissing(name, "No group in this broker. group: "+name))
		return
	}
	replyJSON(r, g)
}

// deleteGroup handles DELETE_SUBSCRIPTIONGROUP.
func (ad *administration) deleteGroup(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	name := f.String("groupName")
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	ad.groups.remove(name)
	ad.locks.dropGroup(name)
	ad.popping.pops.drop(func(k offsetKey) bool { return k.group == name })
	if f.BoolOr("cleanOffset", false) {
		ad.offsets.drop(func(k offsetKey) bool { return k.group == name })
		ad.popping.orders.drop(func(k offsetKey) bool { return k.group == name })
	}
	if ad.config().AutoDeleteUnusedStats {
		ad.stats.drop(func(k offsetKey) bool { return k.group == name })
	}
	ad.log.Info("subscription group deleted", "group", name, "by", r.Conn.Remote())
	r.Reply(r.Response())
}

// forbidGroup handles UPDATE_AND_GET_GROUP_FORBIDDEN.
func (ad *administration) forbidGroup(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	group, topic := f.String("group"), f.String("topic")
	if err := f.Err(); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	if _, ok := f.Fields.Get("readable"); ok {
		if !f.Bool("readable") && ad.groups.mayRead(group, topic) {
			if err := ad.groups.admit(pairSize(topic, group)); err != nil {
				r.Error(protocol.RespSystemError, err.Error())
				return
			}
		}
		ad.groups.forbid(strings.Clone(group), strings.Clone(topic), f.Bool("readable"))
	}
	readable := ad.groups.mayRead(group, topic)
	replyJSON(r, &protocol.GroupForbidden{Topic: topic, Group: group, Readable: &readable})
}
