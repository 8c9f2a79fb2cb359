// Package broker is RocketMQ's broker. It receives messages from producers, keeps them in
// the store, and delivers them to consumers.
//
// # The way of a message
//
// A producer's request comes to send.go, which checks it and appends the message to the
// store. acknowledge.go answers the producer when the disk and the replicas have the
// message. The store puts the message into its queue, and calls Broker.arrived. That wakes
// the consumers that wait in longpoll.go, and pull.go reads the message for them:
//
//	send.go → acknowledge.go → store → arrived → longpoll.go → pull.go
//
// # Pieces
//
// Every part of the broker may use core: the settings, the tables and the role. What only one
// subject needs is a type of its own:
//
//	accessControl    access.go       who may do what
//	administration   admin.go        changes of topics, groups and offsets
//	reports          reports.go      answers to mqadmin, which change nothing
//	membership       heartbeat.go    clients join and leave groups
//	popping          popping.go      POP
//	transactions     transaction.go  half messages, and how they end
//	routes           assign.go       queues and masters of other brokers
//	upstream         slave.go        a slave's master, and copies of its tables
//	acting           acting.go       a slave in the place of its master
//	replicas         replicas.go     a role from controllers
//
// Broker itself has the rest: above all sends, pulls, and changes of its role.
//
// # Files of the package
//
// The broker itself:
//
//	broker.go              start and stop, and the handler of each request code
//	core.go                what every part may use
//	listen.go              its ports; address.go: the address that it advertises
//	pools.go               pools for requests that may have to wait
//	config.go              its settings; configure.go: requests about them
//	access.go              users and their rights (users.json)
//
// Messages from producers:
//
//	send.go                SEND_MESSAGE and its variants; sendbatch.go: batches; sendprops.go: properties
//	inner.go               batches that are stored as one record
//	compacted.go           what a new slave needs of compacted topics
//	acknowledge.go         when a send is answered; flow.go: when it is refused
//	reply.go               SEND_REPLY_MESSAGE
//	transaction.go         half messages; transactioncheck.go: asking their producers
//	transactiongiveup.go   half messages that never end
//
// Messages to consumers:
//
//	pull.go                PULL_MESSAGE; longpoll.go: pulls that wait for messages
//	pop.go                 POP_MESSAGE, and a list of the files about it
//	retry.go               CONSUMER_SEND_MSG_BACK
//	subscription.go        what a consumer wants, by tag
//	sqlfilter.go           filter expressions; filterdata.go: their table
//	assign.go              QUERY_ASSIGNMENT; lock.go: locks of queues
//	query.go               messages by key or by id
//
// Delayed messages:
//
//	schedule.go            delay levels (delayOffset.json)
//	timer.go               messages with a time of delivery; recall.go: recalling them
//
// Tables, most of them files in the folder config:
//
//	client.go              connected clients; heartbeat.go: requests about them
//	topic.go               topics (topics.json); topicadmin.go: requests about them
//	group.go               groups (subscriptionGroup.json); groupadmin.go: requests about them
//	offset.go              offsets (consumerOffset.json); offsethandlers.go: requests about them
//	static.go              static topics (topicQueueMapping.json); staticclean.go: their old parts
//	staticsend.go          sends to them; staticpull.go: pulls; staticoffset.go: offsets
//	lightqueue.go          light message queues, which have no topic of their own
//	names.go               names that clients may use
//	limits.go              how far clients can grow the tables
//	rocksdb.go             refusing tables that Java has in RocksDB
//
// Roles, and other nodes:
//
//	ask.go                 requests to them
//	register.go            registration with the name servers; locate.go: finding them, and controllers
//	role.go                becoming master or slave; roleconfig.go: settings about that
//	slave.go               finding the master; copytables.go, pages.go, unheard.go: copying its tables
//	acting.go              slaves that act as master; escape.go: storing their messages elsewhere
//	replicas.go            a role from controllers; identity.go: the broker's id there
//	controllerlink.go      heartbeats to controllers; lease.go: how long the role is certain
//	logcheck.go            keeping a replica that may have lost messages out of elections
//	handover.go            handing over to another master before a stop, or after the disk has failed
//
// Administration:
//
//	admin.go               rare requests of mqadmin; relay.go: those that clients answer
//	reset.go               resetting offsets; coldread.go, protect.go: slowing down or stopping who reads old messages
//	reports.go             questions of mqadmin; runtimeinfo.go: brokerStatus
//	connections.go         who is connected; consumestats.go: how far consumers are
//	stats.go               statistics; meter.go: their rates; metrics.go, lag.go: for Prometheus
//
// # Locks
//
// Each table has a lock for reading and changing it in memory. While a table holds this
// lock, it calls nothing outside. Topics and groups have a second lock for changes, which is
// held until the file is written and the name servers are being told. Changes that wait for it
// are made together. The store calls arrived from its dispatch, and arrived takes the lock of
// holds. So nothing may call the store while it holds that lock.
//
// # Memory of requests
//
// Requests to send, pull, pop and acknowledge messages are recycled, and those to commit an
// offset: the ones with remoting.Inline or remoting.Recycled in broker.go. A string that outlives
// the answer has to be cloned where it is put into a table. Other requests are never recycled.
package broker
