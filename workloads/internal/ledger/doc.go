// Package ledger accounts for every message of a run: whether the message was acknowledged, and how often and in which
// order each consumer group received it. The package makes the checks of Jepsen's queue checker (jepsen.tests.kafka);
// RocketMQ has no counterpart.
//
// # Terms
//
// A message is identified by its producer and sequence number (payload.Identity). Its location is the broker, queue and
// offset at which it is stored. The ledger has four kinds of records:
//
//	account       what one producer has sent, and the result of each send
//	subscriber    a consumer group, or one member of a broadcast group
//	subscription  what one subscriber has received from one producer, by sequence number
//	queueState    what one subscriber has received from one queue, by offset
//
// Each generator, including the single generator of a local run, records into a Journal: a sendEntry for each send and for
// each result, and a receipt for each delivery. The coordinator takes the Entries of all journals in rounds, and imports
// them into the Ledger (import.go). Only the Ledger classifies messages.
//
// # The life of a message
//
//  1. Sent. Journal.RecordSend notes the message before the driver gets it, and Ledger.applySendEntry adds it to the
//     producer's account (send.go). The message is now in flight.
//  2. Acknowledged. Journal.RecordResult notes the result. Ledger.recordAck makes the message outstanding in each
//     subscription whose filter selects it, and remembers its location. A message with any other result is not expected,
//     but may still arrive (Ledger.recordUnacked).
//  3. Delivered. Journal.RecordDelivery verifies the content. worker.applyReceipt sorts out foreign messages, and
//     worker.recordDelivery (receive.go) counts the first delivery and checks its location (offsets.go) and its order
//     (order.go). A delivery may overtake the result of its send, and then waits for it in subscription.awaitingResult.
//  4. Delivered again. Ledger.explainRepeat looks for a cause: a failed handler, a rewind, an event such as a rebalance
//     (redelivery.go), or a resend by the client (resend.go). A repeat without a cause is a duplicate.
//  5. Rewound. Ledger.BeginRewind and Ledger.EndRewind (rewind.go) record a reset of a group's offsets. After a reset
//     backwards the message must be replayed once, and after a reset forwards it need not arrive at all.
//  6. Missing. An acknowledged message that a subscriber has not received at the end is missing. That alone proves
//     nothing, because the subscriber may merely be behind.
//  7. Read back. The coordinator therefore reads the topics after the load, and Ledger.RecordReadBack (readback.go) marks
//     the messages that are gone from them. Messages that a broker may hold back are decided by its progress (held.go).
//  8. Summed up. Ledger.Finish (summary.go) counts each missing message as skipped by a rewind, as lost, or as left in its
//     queue (missing.go).
//
// Ledger.ListViolations then adds the key, the ID and the times of each message that has failed a check (notes.go).
//
// A run without producers has only steps 3 to 5 (consumeonly.go).
//
// If the handlers of a group take time, the ledger also records when each message was first processed (processed.go). A step
// of a chain publishes new messages, as a producer of its own, so whatever happens to a message is charged to one step.
// Package flow connects the steps.
//
// # Invariants
//
//   - Memory depends on what is in flight or missing, not on what was sent (SequenceSet). The exception is one bit for each
//     message of a producer that mixes delayed and other messages, or whose messages are only partly subscribed to.
//     The notes have a fixed budget (noteStore). A run with faults also dates its messages (losses.go), which takes
//     32 bytes a second for each producer, a bit for each message and broker, and a little for each one that is held
//     back or fails.
//   - Recording a message does not allocate in the steady state.
//   - A message counts as lost only on evidence, and never because time has passed; see summarizer.isLost.
//   - A first delivery is reported once (Config.OnFirst), and is never retracted.
//   - The counts do not depend on the number of generators, except that several generators compare only a sample of the
//     locations at high rates (maxLocationRate).
package ledger
