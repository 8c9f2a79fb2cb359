package wire

import (
	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// transactionFlags has the flag of each action in END_TRANSACTION; 0 if the action decides nothing.
var transactionFlags = [...]int32{
	driver.TxCommit: protocol.SysFlagCommit, driver.TxRollback: protocol.SysFlagRollback, driver.TxUnknown: 0,
}

// appendTransaction appends the properties of a half message.
func appendTransaction(b []byte, group string, check driver.TxAction) []byte {
	b = appendUniqKey(b)
	b = protocol.AppendProperty(b, protocol.PropTransactionPrepared, "true")
	b = protocol.AppendProperty(b, protocol.PropProducerGroup, group)
	if check != driver.TxNone {
		b = protocol.AppendProperty(b, driver.CheckProperty, check.Name())
	}
	return b
}

// endTransaction commits or rolls back once the broker has the half message. Like Java's client, it rolls back
// if the half message missed its flush or replication guarantee.
func (c *sendCall) endTransaction(res driver.Result, response *protocol.SendMessageResponseHeader) {
	action := c.message.Transaction
	switch res.Outcome {
	case driver.FlushDiskTimeout, driver.FlushSlaveTimeout, driver.SlaveNotAvailable:
		action = driver.TxRollback
	case driver.Acked:
	default:
		action = driver.TxNone
	}

	half := res.Offset
	res.Offset = -1 // the offset of the final message is not known yet
	if transactionFlags[action] == 0 {
		c.finish(res)
		return
	}

	_, logOffset, err := protocol.ParseOffsetMsgID(response.MsgID)
	if err != nil {
		c.finish(unresolvedResult(res, i18n.Errorf("response to a half message: %w", err)))
		return
	}

	cmd := protocol.NewRequest(protocol.CodeEndTransaction, &protocol.EndTransactionRequestHeader{
		Topic:                c.to.topic,
		ProducerGroup:        c.producer.cfg.Group,
		TranStateTableOffset: half,
		CommitLogOffset:      logOffset,
		CommitOrRollback:     transactionFlags[action],
		MsgID:                response.TransactionID,
		TransactionID:        response.TransactionID,
		BrokerName:           c.to.name,
	})

	complete := func(resp *protocol.Command, err error) {
		if err == nil {
			err = responseError(resp)
		}
		if err != nil {
			res = unresolvedResult(res, i18n.Errorf("ending the transaction: %w", err))
		}
		c.finish(res)
	}
	if err := c.producer.client.GoTimeout(c.to.addr, cmd, c.producer.cfg.Timeout, complete); err != nil {
		complete(nil, err)
	}
}

// unresolvedResult is the result of a half message whose commit or rollback failed. A later transaction check
// decides its fate.
func unresolvedResult(res driver.Result, err error) driver.Result {
	res.Remark = err.Error()
	if res.Outcome == driver.Acked {
		res.Outcome = outcomeOfError(err)
		if !res.Outcome.Unknown() {
			res.Outcome = driver.Broken
		}
	}
	return res
}

// onCheckTransaction handles CHECK_TRANSACTION_STATE according to the message's driver.CheckProperty. For TxUnknown it
// sends nothing.
func (p *producer) onCheckTransaction(r *remoting.Request) {
	defer r.Ignore()

	var m protocol.Message
	if _, err := protocol.DecodeMessage(r.Body, &m); err != nil {
		p.nameServers.reportError(driver.OpEndTransaction, err)
		return
	}

	group, _ := protocol.Property(m.Properties, protocol.PropProducerGroup)
	name, _ := protocol.Property(m.Properties, driver.CheckProperty)
	action := driver.TxActionNamed(name)
	if group != p.cfg.Group {
		return
	}

	p.cfg.ReportCheck()
	if transactionFlags[action] == 0 {
		return
	}

	var h protocol.CheckTransactionStateRequestHeader
	err := h.Decode(r.Fields)
	if err == nil {
		id, _ := protocol.Property(m.Properties, protocol.PropUniqKey)
		err = r.Conn.Oneway(protocol.NewRequest(protocol.CodeEndTransaction, &protocol.EndTransactionRequestHeader{
			Topic:                m.Topic,
			ProducerGroup:        group,
			TranStateTableOffset: h.TranStateTableOffset,
			CommitLogOffset:      h.CommitLogOffset,
			CommitOrRollback:     transactionFlags[action],
			FromTransactionCheck: true,
			MsgID:                id,
			TransactionID:        h.TransactionID,
			BrokerName:           h.BrokerName,
		}))
	}

	p.nameServers.reportError(driver.OpEndTransaction, err)
}
