package admin

import (
	"fmt"
	"strings"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// updateGroup handles UPDATE_AND_CREATE_SUBSCRIPTIONGROUP.
func (p *Processor) updateGroup(r *remoting.Request, c *protocol.SubscriptionGroupConfig) {
	p.storeGroups(r, *c)
}

// updateGroupList handles UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST.
func (p *Processor) updateGroupList(r *remoting.Request, list *protocol.SubscriptionGroupList) {
	p.storeGroups(r, list.GroupConfigList...)
}

// storeGroups stores all of the groups, or none if one of them cannot be stored.
func (p *Processor) storeGroups(r *remoting.Request, all ...protocol.SubscriptionGroupConfig) {
	for i := range all {
		if remark := checkGroup(&all[i]); remark != "" {
			r.Error(protocol.RespSystemError, remark)
			return
		}
		if meta.LMQGroup(all[i].GroupName, p.Config.Get()) != nil {
			r.Error(protocol.RespInvalidParameter, "the group["+all[i].GroupName+"] is of a light message queue, and has no settings")
			return
		}
		if r.FailOn(p.alterGroupAttributes(&all[i])) {
			return
		}
	}

	if r.FailOn(p.Groups.Admit(0, all...)) {
		return
	}

	p.Groups.Update(all...)
	r.Reply(r.Response())
}

// checkGroup returns why a group cannot be stored, or "". The group's name only has to be valid as part of a directory name,
// because the names of the group's topics contain it. Administrators may therefore use names that are illegal for clients.
func checkGroup(c *protocol.SubscriptionGroupConfig) string {
	if name := c.GroupName; name == "" || len(name) > protocol.MaxGroupName || !store.IsValidDirName(name) {
		return "the group name [" + name + "] is blank, too long or cannot be part of a file name"
	}
	if c.RetryQueueNums > MaxQueues {
		return fmt.Sprintf("the retry topic of the group[%s] would have %d queues, want %d at most",
			c.GroupName, c.RetryQueueNums, MaxQueues)
	}
	return ""
}

// alterGroupAttributes applies the changes in c.Attributes to the group's current attributes, and stores the result in
// c.Attributes.
func (p *Processor) alterGroupAttributes(c *protocol.SubscriptionGroupConfig) (err error) {
	if old := p.Groups.Get(c.GroupName); old != nil {
		c.Attributes, err = alterAttributes(groupAttributes, old.Attributes, c.Attributes, true)
	} else {
		c.Attributes, err = alterAttributes(groupAttributes, nil, c.Attributes, false)
	}
	return err
}

// allGroups handles GET_ALL_SUBSCRIPTIONGROUP_CONFIG.
func (p *Processor) allGroups(r *remoting.Request, h *protocol.GetAllSubscriptionGroupRequestHeader) {
	table := p.Groups.Snapshot()
	resp := r.Response()
	all := table.SubscriptionGroupTable
	if h.Seq.Set {
		resp.Header = &protocol.GetAllSubscriptionGroupResponseHeader{TotalNum: int32(len(all))}
	}
	table.SubscriptionGroupTable = meta.Page(protocol.GetAllTopicConfigRequestHeader(*h), table.DataVersion, all)
	r.Reply(resp.WithJSON(&table))
}

// groupConfig handles GET_SUBSCRIPTIONGROUP_CONFIG.
func (p *Processor) groupConfig(r *remoting.Request, h *protocol.GetSubscriptionGroupConfigRequestHeader) {
	g := p.Groups.GetOrCreate(h.Group)
	if g == nil {
		r.Error(protocol.RespSubscriptionGroupNotExist, p.Groups.MissingRemark(h.Group, "No group in this broker. group: "+h.Group))
		return
	}
	r.ReplyJSON(g)
}

// deleteGroup handles DELETE_SUBSCRIPTIONGROUP.
func (p *Processor) deleteGroup(r *remoting.Request, h *protocol.DeleteSubscriptionGroupRequestHeader) {
	name := h.GroupName
	ofGroup := func(k protocol.TopicGroup) bool { return k.Group == name }
	p.Groups.Remove(name)
	p.Locks.DropGroup(name)
	p.Pop.DropQueues(ofGroup)
	if h.CleanOffset {
		p.Offsets.Drop(ofGroup)
		p.Pop.DropOrderInfo(ofGroup)
	}
	if p.Config.Get().AutoDeleteUnusedStats {
		p.Stats.Drop(ofGroup)
	}

	p.Log.Info("subscription group deleted", "group", name, "by", r.Conn.Remote())
	r.Reply(r.Response())
}

// forbidGroup handles UPDATE_AND_GET_GROUP_FORBIDDEN.
func (p *Processor) forbidGroup(r *remoting.Request, h *protocol.UpdateGroupForbiddenRequestHeader) {
	group, topic := h.Group, h.Topic
	if h.Readable.Set {
		if !h.Readable.Value && p.Groups.MayRead(group, topic) && r.FailOn(p.Groups.Admit(meta.SavedPairSize(topic, group))) {
			return
		}
		p.Groups.SetReadable(strings.Clone(group), strings.Clone(topic), h.Readable.Value)
	}
	r.ReplyJSON(&protocol.GroupForbidden{Topic: topic, Group: group, Readable: new(p.Groups.MayRead(group, topic))})
}
