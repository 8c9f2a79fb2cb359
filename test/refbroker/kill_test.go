//go:build e2e || java || soak

package refbroker_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"rmqbench/test/internal/harness"
)

// TestKill kills a broker under load a few times with SIGKILL. TestSoakKillBroker is the long version.
func TestKill(t *testing.T) {
	t.Parallel()
	for _, flush := range []string{"SYNC_FLUSH", "ASYNC_FLUSH"} {
		t.Run(flush, func(t *testing.T) {
			t.Parallel()
			killRounds(t, flush, 4)
		})
	}
}

// killSeed returns the seed of a kill test. RMQBENCH_SEED repeats the choices of an earlier run, although a
// process is never killed at exactly the same instruction.
func killSeed(t *testing.T) uint64 {
	seed := uint64(time.Now().UnixNano())
	if s := os.Getenv("RMQBENCH_SEED"); s != "" {
		n, err := strconv.ParseUint(s, 10, 64)
		if err != nil {
			t.Fatalf("RMQBENCH_SEED: %v", err)
		}
		seed = n
	}

	return seed
}

// roundsPerStore is how often a broker is killed before it gets a new store.
const roundsPerStore = 10

// killRounds kills a broker rounds times. After each kill it checks that every acknowledged message is stored
// once, intact and at its acknowledged offset.
func killRounds(t *testing.T, flush string, rounds int) {
	seed := killSeed(t)
	t.Logf("%s: RMQBENCH_SEED=%d", flush, seed)
	sum := killStats{flush: flush}
	defer func() { t.Log(sum.String()) }()

	for store := uint64(0); sum.rounds < rounds; store++ {
		random := rand.New(rand.NewPCG(seed, store))
		if !killOnOneStore(t, random, min(roundsPerStore, rounds-sum.rounds), &sum) {
			return
		}
		if rounds > roundsPerStore {
			t.Logf("so far %s", sum.String())
		}
	}
}

// killOnOneStore kills the broker of one store several times, and reports whether all checks passed.
func killOnOneStore(t *testing.T, random *rand.Rand, rounds int, sum *killStats) bool {
	v := newKilledBroker(t, sum.flush)
	v.start()
	c := newKillCheck(t, v)
	defer c.client.Close()
	defer func() {
		sum.add(c)
		v.cleanUp()
	}()

	for round := range rounds {
		c.load(random, round)
		v.verify("after SIGKILL", true)

		for random.IntN(3) == 0 { // once more, while it recovers or just after
			v.startAndKill(time.Duration(random.IntN(60_000)) * time.Microsecond)
			sum.killsDuringStart++
		}

		sum.recoveryTimes = append(sum.recoveryTimes, v.start())
		sum.rounds++
		c.readNew()
		c.lookUpSome(random)

		var counts killCounts
		c.addTo(&counts)
		if t.Failed() || counts.hasViolation() {
			t.Errorf("%s, round %d on its store: %+v", sum.flush, round+1, counts)
			break
		}
	}

	c.readAll()
	v.stop()
	v.verify("after a clean stop", false)
	return !t.Failed()
}

// killStats holds the totals of a kill test.
type killStats struct {
	flush                    string
	rounds, killsDuringStart int
	files                    int // of commit logs
	counts                   killCounts
	recoveryTimes            []time.Duration
}

func (s *killStats) add(c *killCheck) {
	c.addTo(&s.counts)
	files, _ := filepath.Glob(filepath.Join(c.v.dir, "store", "commitlog", "*"))
	s.files += len(files)
}

func (s *killStats) String() string {
	slices.Sort(s.recoveryTimes)
	if len(s.recoveryTimes) == 0 {
		return s.flush + ": no round"
	}

	n := &s.counts
	return fmt.Sprintf("%s: %d rounds, and %d kills more while starting; sent %d: acknowledged %d, failed %d, unknown %d; "+
		"read back %d (%d of the unknown), lost %d, duplicated %d; %d commit log files; "+
		"start to ready median %s, slowest %s",
		s.flush, s.rounds, s.killsDuringStart, n.sent, n.acked, n.failed, n.unknown, n.read, n.read-n.acked+n.lost,
		n.lost, n.duplicated, s.files,
		s.recoveryTimes[len(s.recoveryTimes)/2].Round(time.Millisecond),
		s.recoveryTimes[len(s.recoveryTimes)-1].Round(time.Millisecond))
}

// killedBroker is a broker that is killed and restarted on the same store.
type killedBroker struct {
	t                  *testing.T
	nameServer, addr   string
	dir, conf, program string
	process            *harness.Process // nil before the first start
}

// newKilledBroker prepares a broker with small files, so that some kills hit the creation of a file.
func newKilledBroker(t *testing.T, flush string) *killedBroker {
	t.Helper()

	dir := t.TempDir()
	port := harness.BrokerPort(t)
	v := &killedBroker{
		t: t, nameServer: goNameServer(t), addr: fmt.Sprintf("127.0.0.1:%d", port),
		dir: dir, conf: filepath.Join(dir, "broker.conf"), program: harness.Program(t, "refbroker"),
	}
	settings := fmt.Sprintf("brokerName=broker-a\nbrokerIP1=127.0.0.1\nbindAddress=127.0.0.1\nlistenPort=%d\n"+
		"storePathRootDir=%s\nflushDiskType=%s\nmappedFileSizeCommitLog=%d\nmappedFileSizeConsumeQueue=%d\n"+
		"maxHashSlotNum=1000\nmaxIndexNum=4000\nflushIntervalConsumeQueue=50\nflushConsumeQueueThoroughInterval=100\n",
		port, filepath.Join(dir, "store"), flush, 1<<20, 20*1000)
	if err := os.WriteFile(v.conf, []byte(settings), 0o644); err != nil {
		t.Fatal(err)
	}
	return v
}

// start starts the broker and returns how long it took until it was ready.
func (v *killedBroker) start() time.Duration {
	v.t.Helper()
	began := time.Now()
	v.process = harness.StartNode(v.t, v.command())
	return time.Since(began)
}

// startAndKill starts the broker and kills it after a while, ready or not.
func (v *killedBroker) startAndKill(after time.Duration) {
	v.process = harness.Start(v.t, v.command())
	<-time.After(after)
	v.kill()
}

func (v *killedBroker) command() *exec.Cmd {
	cmd := exec.Command(v.program, "broker", "-n", v.nameServer, "-c", v.conf)
	cmd.Env = append(os.Environ(), "HOME="+v.dir)
	return cmd
}

// cleanUp removes the store, or keeps it for inspection if the test has failed.
func (v *killedBroker) cleanUp() {
	v.kill()
	if !v.t.Failed() {
		_ = os.RemoveAll(filepath.Join(v.dir, "store"))
		return
	}

	kept, err := os.MkdirTemp("", "rmqbench-killed-")
	if err == nil {
		err = os.Rename(filepath.Join(v.dir, "store"), filepath.Join(kept, "store"))
	}

	v.t.Logf("the store is kept in %s (%v)", kept, err)
}

func (v *killedBroker) kill() { v.process.Kill() }
