//go:build e2e

package combinations

import (
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2/primitive"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
)

// A killed run cannot restore anything, so this also finds changes that a run makes and undoes.
func TestKilledRuns(t *testing.T) {
	runInParallel(t)

	rows := []values{
		watchLoaded | match | chain | pop,
		watchNeighbour | transaction | twoGenerators,
		clientOnly | clientGo | transaction,
	}
	if *all {
		rows = append(rows,
			capacity|watchLoaded,
			compare|wireGRPC|match|delayed,
			clientJava|watchLoaded|pop,
			endpointOnly|wireGRPC|transaction,
			drill|watchLoaded|ordered|orderly)
	}

	forEachRow(t, rows, func(t *testing.T, row values) {
		tr := newTrial(t, row)
		application := tr.startBystander()

		tr.killAtRandom(tr.start())
		tr.cleanUp()
		tr.checkUnharmed(application)
	})
}

// killAtRandom sends SIGKILL while the run prepares its load, sends it, or finishes. The moment
// follows the run's progress, because after a fixed time a slow machine may not have begun.
func (tr *trial) killAtRandom(process *harness.Process) {
	const scheduled = rate * seconds
	random := rand.New(rand.NewPCG(*seed, uint64(tr.row)))
	messages := []int64{0, 1 + random.Int64N(scheduled), scheduled}[random.IntN(3)]
	delay := time.Duration(random.IntN(200)) * time.Millisecond
	tr.logOnFailure("with -seed %d, the kill came %v after %d messages", *seed, delay, messages)

	tr.awaitWhileRunning(process, "the moment of the kill", func() bool {
		if messages == 0 && tr.row.has(adminRights) {
			return len(tr.cluster.listRunResources()) > 0 || tr.cluster.countLoad(anyTopic) > 0
		}
		return tr.cluster.countLoad(anyTopic) >= messages
	})

	time.Sleep(delay)
	_ = process.Process.Signal(syscall.SIGKILL) // the run may just have ended
	tr.await(process)
}

func (tr *trial) awaitWhileRunning(process *harness.Process, what string, condition func() bool) {
	eventually.True(tr.t, what, func() bool { return process.Exited() || condition() })
	if !condition() {
		tr.t.Fatalf("the command has ended before %s", what)
	}
}

// cleanUp runs `rmqbench cleanup`, when the broker has noticed that the run's clients are gone.
func (tr *trial) cleanUp() {
	hasMembers := func(group string) bool {
		members, _ := tr.cluster.broker.ConsumerIDs(tr.t.Context(), group) // an error means none
		return len(members) > 0
	}
	eventually.True(tr.t, "the end of the run's clients", func() bool {
		return !slices.ContainsFunc(tr.cluster.listRunResources(), hasMembers)
	})

	code, _ := tr.await(tr.rmqbench("cleanup", "--namesrv", tr.cluster.nameServerAddr))
	tr.expectExit(code, 0)
	tr.checkNoLeftovers()
}

// The load is longer than the test's timeout, so only the threshold can end it.
func TestRunStopsWhenNeighbourSuffers(t *testing.T) {
	runInParallel(t)

	rows := []values{run | watchNeighbour, capacity | watchNeighbour}
	if *all {
		rows = append(rows, watchNeighbour|clientOnly|clientGo, watchNeighbour|twoGenerators|drill)
	}

	forEachRow(t, rows, func(t *testing.T, row values) {
		const maxLag = 20

		tr := newTrial(t, row)
		tr.workload.Phases.Load["duration"] = "1h"
		tr.workload.Thresholds = []any{abortOnLag(maxLag)}
		if row.has(capacity) {
			tr.addFlags("--max-time", "1h")
		}

		application := tr.startBystander()
		process := tr.start()
		tr.awaitWhileRunning(process, "the load", func() bool {
			return tr.cluster.countLoad(ownTopic) > 0
		})

		application.isHung.Store(true)
		tr.awaitWhileRunning(process, "the neighbour's lag", func() bool {
			return tr.cluster.readLag(plainGroup, plainTopic) > maxLag
		})
		sentInTime := tr.cluster.countLoad(ownTopic)

		code, output := tr.await(process)
		tr.expectExit(code, exitFailed)
		if !strings.Contains(output, plainGroup+".lag.max") {
			t.Error("the output does not name the threshold")
		}
		t.Logf("%d messages were sent after the lag had exceeded its limit, at up to %d/s",
			tr.cluster.countLoad(ownTopic)-sentInTime, rate)

		tr.expect("runs", int64(len(tr.readRuns())), 1)
		tr.checkNoLeftovers()
		tr.checkUnharmed(application)
	})
}

// If these producers joined the application's producer group, they would get most of its
// transaction checks. The load lasts until the broker would give up, after 15 checks.
func TestManyProducersWithTheApplicationsName(t *testing.T) {
	runInParallel(t)

	forEachRow(t, []values{clientOnly | clientGo | noConsumer}, func(t *testing.T, row values) {
		tr := newTrial(t, row)
		tr.workload.Producers[producerGroup]["count"] = 16
		tr.workload.Phases.Load["duration"] = "15s"

		application := tr.startBystander()
		code, _ := tr.await(tr.start())
		tr.expectExit(code, 0)
		tr.checkUnharmed(application)
	})
}

// The other tests prove nothing unless the bystander's checks can fail.
func TestBystanderNoticesHarm(t *testing.T) {
	runInParallel(t)

	c := startCluster(t)
	c.createApplication("NORMAL")
	application := startBystander(c)

	// A second application in the same producer group takes checks, and its sends are strays.
	listener := new(intruder)
	producer := startTransactionProducer(c, c.dir+"-intruder", listener)
	_, err := producer.SendMessageInTransaction(t.Context(), primitive.NewMessage(plainTopic, []byte("x")))
	harness.Must(t, err)
	eventually.True(t, "a check at the intruder", listener.hasTakenCheck.Load)

	setPOP := protocol.NewRequest(protocol.CodeSetMessageRequestMode, nil)
	setPOP.Body = []byte(`{"topic":"orders","consumerGroup":"archive","mode":"POP"}`)
	_, err = c.broker.Do(t.Context(), setPOP)
	harness.Must(t, err)
	harness.Must(t, c.broker.UpdateConfig(t.Context(), admin.Broker, "traceOn", "false"))
	harness.Must(t, c.broker.DeleteTopic(t.Context(), resultTopic))
	c.createGroup(plainGroup, true)
	c.commitOffsets(idleGroup, plainTopic, 1)

	harm := application.finish()
	for _, want := range []string{
		"another client got the checks",
		"received a stray message in invoices",
		"request mode of archive changed",
		"broker config changed",
		"topic confirmations changed",
		"group accounting changed",
		"offsets of archive in invoices changed",
	} {
		if harm == nil || !strings.Contains(harm.Error(), want) {
			t.Errorf("the bystander does not report %q, but: %v", want, harm)
		}
	}
}

// intruder is a transaction listener that knows nothing of the transactions that it is asked about.
type intruder struct{ hasTakenCheck atomic.Bool }

func (*intruder) ExecuteLocalTransaction(*primitive.Message) primitive.LocalTransactionState {
	return primitive.CommitMessageState
}

func (i *intruder) CheckLocalTransaction(m *primitive.MessageExt) primitive.LocalTransactionState {
	if m.Topic == transactionTopic && m.GetProperty(protocol.PropTransactionChecks) == "1" {
		i.hasTakenCheck.Store(true)
	}
	return primitive.UnkonwnState
}
