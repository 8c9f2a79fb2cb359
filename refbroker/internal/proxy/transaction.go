package proxy

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// halfMessage is the position of a half message. The proxy learns it from the send or from the broker's check,
// and keeps it for a while.
type halfMessage struct {
	broker      string
	queueOffset int64 // in the broker's queue of half messages
	logOffset   int64
	until       time.Time
}

// halfKey has no topic if the client is a remoting client.
type halfKey struct{ topic, transaction string }

// halfMessages are the half messages whose transactions have not ended.
type halfMessages struct {
	ttl               time.Duration
	maxPerTransaction int

	mu  sync.Mutex
	all map[halfKey][]halfMessage // the latest last
}

func (t *halfMessages) add(key halfKey, h halfMessage) {
	key = halfKey{strings.Clone(key.topic), strings.Clone(key.transaction)} // so that they do not keep their frame in memory
	h.broker, h.until = strings.Clone(h.broker), time.Now().Add(t.ttl)

	t.mu.Lock()
	defer t.mu.Unlock()

	if t.all == nil {
		t.all = map[halfKey][]halfMessage{}
	}

	list := append(t.all[key], h)
	t.all[key] = list[max(0, len(list)-t.maxPerTransaction):]
}

// take removes the latest half message of a transaction.
func (t *halfMessages) take(key halfKey) (halfMessage, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	list := t.all[key]
	if len(list) == 0 {
		return halfMessage{}, false
	}

	h := list[len(list)-1]
	t.all[key] = list[:len(list)-1]
	if len(list) == 1 {
		delete(t.all, key)
	}

	return h, time.Now().Before(h.until)
}

func (t *halfMessages) removeExpired() {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.all, func(_ halfKey, list []halfMessage) bool { return list[len(list)-1].until.Before(now) })
}

// EndTransaction commits or rolls back a transaction.
func (p *Proxy) EndTransaction(ctx context.Context, r *v2.EndTransactionRequest) (*v2.EndTransactionResponse, error) {
	return &v2.EndTransactionResponse{Status: statusOf(p.endTransaction(ctx, r))}, nil
}

func (p *Proxy) endTransaction(ctx context.Context, r *v2.EndTransactionRequest) error {
	_, err := callerOf(ctx)
	if err = cmp.Or(err, checkTopic(r.GetTopic())); err != nil {
		return err
	}
	if protocol.IsBlank(r.GetTransactionId()) {
		return statusErrorf(v2.Code_INVALID_TRANSACTION_ID, "transaction id cannot be empty")
	}

	topic := r.GetTopic().GetName()
	h, found := p.halfMessages.take(halfKey{topic, r.GetTransactionId()})
	if !found {
		return statusErrorf(v2.Code_INTERNAL_SERVER_ERROR,
			"the proxy does not know the transaction %s any more; the broker will check it later",
			r.GetTransactionId())
	}

	addr, err := p.brokerAddr(ctx, h.broker)
	if err != nil {
		return statusErrorf(v2.Code_BAD_REQUEST, "the broker of the transaction: %v", err)
	}

	end := map[v2.TransactionResolution]int32{
		v2.TransactionResolution_COMMIT: protocol.SysFlagCommit, v2.TransactionResolution_ROLLBACK: protocol.SysFlagRollback,
	}
	cmd := protocol.NewRequest(protocol.CodeEndTransaction, &protocol.EndTransactionRequestHeader{
		Topic:                topic,
		ProducerGroup:        topic,
		TranStateTableOffset: h.queueOffset,
		CommitLogOffset:      h.logOffset,
		CommitOrRollback:     end[r.GetResolution()],
		FromTransactionCheck: r.GetSource() == v2.TransactionSource_SOURCE_SERVER_CHECK,
		MsgID:                r.GetMessageId(),
		TransactionID:        r.GetTransactionId(),
		BrokerName:           h.broker,
	})

	cmd.Remark = "end transaction from proxy"
	return p.client.Oneway(addr, cmd)
}

// checkTransaction forwards a broker's CHECK_TRANSACTION_STATE to one of the producers of its topic. The broker
// gets no response: the producer ends the transaction instead.
func (p *Proxy) checkTransaction(r *remoting.Request) {
	defer r.Ignore()

	var m protocol.Message
	var h protocol.CheckTransactionStateRequestHeader
	_, err := protocol.DecodeMessage(bytes.Clone(r.Body), &m)
	if err = cmp.Or(err, h.Decode(r.Fields)); err != nil || h.BrokerName == "" {
		p.log.Warn("malformed transaction check", "remote", r.Conn.Remote(), "broker", h.BrokerName, "err", err)
		return
	}

	id := h.TransactionID
	p.halfMessages.add(halfKey{m.Topic, id}, halfMessage{
		broker:      h.BrokerName,
		queueOffset: h.TranStateTableOffset,
		logOffset:   h.CommitLogOffset,
	})

	command := &v2.TelemetryCommand{Command: &v2.TelemetryCommand_RecoverOrphanedTransactionCommand{
		RecoverOrphanedTransactionCommand: &v2.RecoverOrphanedTransactionCommand{
			Message:       toMessage(&m, m.Topic, ""),
			TransactionId: id,
		},
	}}
	if !p.clients.sendToProducer(m.Topic, command) { // not by group: any producer can name its group after a topic
		p.log.Warn("transaction check dropped: no producer of the topic is connected", "topic", m.Topic, "transaction", id)
	}
}

// producerClientID is the client id of the proxy at brokers, as in Java.
const producerClientID = "rmq-proxy-producer-client"

// heartbeatLoop keeps the proxy known to the brokers.
func (p *Proxy) heartbeatLoop() {
	t := time.NewTicker(seconds(p.config.TransactionHeartbeatSeconds))
	defer t.Stop()

	for {
		select {
		case <-t.C:
		case <-p.newProducer:
		case <-p.running.Done():
			return
		}
		p.runRecovered(func() { p.heartbeatProducers(p.running) })
	}
}

// heartbeatProducers registers the proxy as a producer at the brokers of all transaction topics, so that they
// send it transaction checks. The producer group has the name of the topic.
//
// Brokers close the connection of a producer that sends no more heartbeats. So these requests have a connection
// of their own, and the proxy unregisters from topics to which no client sends any more.
func (p *Proxy) heartbeatProducers(ctx context.Context) {
	produced := p.clients.producedTopics()
	for addr, topics := range p.transactionTopicsByMaster(ctx, sortedKeys(produced)) {
		if p.registered[addr] == nil {
			p.registered[addr] = map[string]bool{}
		}

		for some := range slices.Chunk(topics, p.config.TransactionHeartbeatBatch) {
			beat := protocol.HeartbeatData{ClientID: producerClientID, ConsumerDataSet: []protocol.ConsumerData{}}
			for _, topic := range some {
				beat.ProducerDataSet = append(beat.ProducerDataSet, protocol.ProducerData{GroupName: topic})
				p.registered[addr][topic] = true
			}

			cmd := &protocol.Command{Code: protocol.CodeHeartBeat, Body: protocol.Marshal(&beat)}
			if err := p.invokeAsProducer(ctx, addr, cmd); err != nil && ctx.Err() == nil {
				p.log.Warn("cannot register at a broker for transaction checks", "broker", addr, "err", err)
			}
		}
	}

	for addr := range p.registered {
		p.unregisterProducers(ctx, addr, produced)
	}
}

func (p *Proxy) transactionTopicsByMaster(ctx context.Context, topics []string) map[string][]string {
	all := map[string][]string{}
	for _, topic := range topics {
		if ctx.Err() != nil { // there may be thousands, and each is slow while no name server responds
			return nil
		}
		if kind, err := p.types.get(ctx, topic); err != nil || (kind != typeTransaction && kind != typeMixed) {
			continue
		}

		rt, err := p.routes.get(ctx, topic)
		if err != nil {
			continue
		}

		for _, b := range rt.data.BrokerDatas {
			if addr := rt.masterAddr(b.BrokerName); addr != "" {
				all[addr] = append(all[addr], topic)
			}
		}
	}

	return all
}

// unregisterProducers unregisters the proxy from a broker for topics to which no client sends any more.
func (p *Proxy) unregisterProducers(ctx context.Context, addr string, produced map[string]bool) {
	var err error
	for topic := range p.registered[addr] {
		if produced[topic] {
			continue
		}
		delete(p.registered[addr], topic)
		if err == nil { // otherwise the broker notices when the connection ends
			h := &protocol.UnregisterClientRequestHeader{ClientID: producerClientID, ProducerGroup: topic}
			err = p.invokeAsProducer(ctx, addr, protocol.NewRequest(protocol.CodeUnregisterClient, h))
		}
	}

	if len(p.registered[addr]) == 0 {
		delete(p.registered, addr)
	}
}

// invokeAsProducer is invoke on the connection on which the proxy is a producer.
func (p *Proxy) invokeAsProducer(ctx context.Context, addr string, cmd *protocol.Command) error {
	ctx, cancel := context.WithTimeout(ctx, p.requestTimeout)
	defer cancel()
	_, err := checkResponse(p.producer.Invoke(ctx, addr, cmd))
	return err
}
