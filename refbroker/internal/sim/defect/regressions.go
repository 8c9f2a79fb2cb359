package defect

import (
	"rmqbench/internal/mutation"
	"rmqbench/refbroker/internal/sim/check"
)

// neverCloses is the panic of the simulator when the goroutines of a killed node do not end.
const neverCloses check.Kind = "panic: a process on N.N.N.N has not closed"

// Regressions has the defects that each remove one fix. The scenario of the same name in the simulator's testdata must fail with
// the defect, and pass without it.
var Regressions = []Defect{
	{
		Name:   "acting-master-skips-timers",
		Effect: "a timer is not enqueued again when its slot has been passed",
		Commit: "2dfdd3ae",
		Breaks: kinds(check.Undelivered),
		Mutation: mutation.Mutation{
			Package: internal + "timer",
			Func:    "Timer.forgetPassed",
			Old:     "return $e.slot < $t.readTime",
			New:     "§ && !ACTIVE",
		},
	},
	{
		Name:   "check-offset-ahead-of-truncated-file",
		Effect: "offsets are saved before the replicas have their records",
		Commit: "0a4742ab",
		Breaks: kinds(check.Undelivered),
		Mutation: mutation.Mutation{
			Package: internal + "store",
			Func:    "Store.FlushConfirmed",
			Old:     "return $s.AwaitConfirmed()",
			New:     "if ACTIVE { return nil }; §",
		},
	},
	{
		Name:   "controller-start-on-failing-disk",
		Effect: "a starting controller retries a write, and cannot be stopped",
		Commit: "7e2f85a0",
		Breaks: kinds("no stop", neverCloses),
		Mutation: mutation.Mutation{
			Package: internal + "controller",
			Func:    "retryingStableStore.SetUint64",
			Old:     "$err == nil && $old == $n",
			New:     "§ && !ACTIVE",
		},
	},
	{
		Name:   "damaged-filler-blocks-slave",
		Effect: "an unverified slave never gives up a range that its master has given up",
		Commit: "4e6270b9",
		Breaks: kinds(check.Unavailable, check.Lagging),
		Mutation: mutation.Mutation{
			Package: internal + "broker/replica",
			Func:    "repairer.findReplicas",
			Old:     "!$r.ha.HasMatchedMaster()",
			New:     "(§ || ACTIVE)",
		},
	},
	{
		Name:   "damaged-log-loses-election",
		Effect: "a damaged log counts only up to its confirm offset",
		Commit: "f62bbfd2",
		Breaks: kinds(check.Lost, check.Conflict),
		Mutation: mutation.Mutation{
			Package: internal + "broker/replica",
			Func:    "replicasManager.electionEntries",
			Old:     "return $log",
			New:     "if ACTIVE && $log.DamagedEnd { $log.MaxOffset = max($r.Store.ConfirmOffset()-1, 0) }; §",
			Context: []string{"$r *replicasManager"},
		},
	},
	{
		Name:   "delay-offset-ahead-of-new-log",
		Effect: "a corrected delay offset is not saved",
		Commit: "7d16a97e",
		Breaks: kinds(check.Undelivered),
		Mutation: mutation.Mutation{
			Package: internal + "broker/delay",
			Func:    "Service.ClampOffsets",
			Old:     "if !$moved",
			New:     "§ || ACTIVE",
		},
	},
	{
		Name:   "dispatcher-spins-beside-inline-round",
		Effect: "the dispatcher of a stopping broker spins",
		Commit: "1fc7f88d",
		Breaks: kinds("panic: the scenario hangs"),
		Mutation: mutation.Mutation{
			Package: internal + "store",
			Func:    "dispatcher.runRound",
			Old:     "task.Sleep($ctx.Done(), $d.retryDelay)",
			New:     "if !ACTIVE { § }",
		},
	},
	{
		Name:   "emptied-acting-master-skips-messages",
		Effect: "a master takes the progress of a slave whose log begins later",
		Commit: "7b97aeb9",
		Breaks: kinds(check.Undelivered),
		Mutation: mutation.Mutation{
			Package: internal + "broker/replica",
			Func:    "actingMaster.checkLogRange",
			Old:     "$begin > $ownBegin ||",
			New:     "!ACTIVE && §",
		},
	},
	{
		Name:   "emptied-replica-elected-while-it-applies",
		Effect: "an emptied replica keeps its new id when its former id is elected",
		Commit: "4f5afe0e",
		Breaks: kinds("needs operator"),
		Mutation: mutation.Mutation{
			Package: internal + "broker/replica",
			Func:    "replicasManager.checkFormerID",
			Old:     "len($info.InSyncReplicas) == 1",
			New:     "§ && !ACTIVE",
		},
	},
	{
		Name:   "emptied-slave-moves-consumer-forward",
		Effect: "a slave without a master moves a consumer to the start of its log",
		Commit: "03ce689d",
		Breaks: kinds(check.Undelivered),
		Mutation: mutation.Mutation{
			Package: internal + "broker/pull",
			Func:    "pullCall.slaveResponseCode",
			Old:     "if $c.p.Config.Get().OffsetCheckInSlave",
			New:     "§ || ACTIVE && !$c.p.Role.MasterReachable() && $res.Status == store.OffsetTooSmall",
			Context: []string{"switch $res.Status"},
		},
	},
	{
		Name:   "empty-master-lacks-the-topic",
		Effect: "the simulated operator does not create a lost topic again",
		Commit: "7923af67",
		Breaks: kinds(check.Unavailable),
		Mutation: mutation.Mutation{
			Package: internal + "sim",
			Func:    "cluster.recreateTopic",
			Old:     "$c.updateTopic($at, workload.Topic)",
			New:     "if !ACTIVE { § }",
		},
	},
	{
		Name:   "failed-rebuild-empties-timer-wheel",
		Effect: "a failed rebuild of the timer wheel is not repeated",
		Commit: "2dfdd3ae",
		Breaks: kinds(check.Undelivered),
		Mutation: mutation.Mutation{
			Package: internal + "timer",
			Func:    "Timer.loadUnits",
			Old:     "$t.incomplete = true",
			New:     "$t.incomplete = !ACTIVE",
		},
	},
	{
		Name:   "full-disk-during-queue-rebuild",
		Effect: "a rebuild of queues that has failed leaves the store marked as clean",
		Commit: "b7285862",
		Breaks: kinds(check.Lost, check.Conflict),
		Mutation: mutation.Mutation{
			Package: internal + "store",
			Func:    "recovery.replayFrom",
			Old:     "if $err := $r.markCrashed();",
			New: `if ACTIVE && $r.clean {
				$r.replayMarked = true
				$r.store.checkpoint.update(func(data *checkpointData) {
					data.queueTime = 0
					data.queueOffset = min(data.queueOffset, $from-$from%$r.store.log.fileSize)
				})
				return errors.Join($r.store.writeAbortFile(true), $r.store.checkpoint.write())
			}; §`,
			Context: []string{"$from int64"},
		},
	},
	{
		Name:   "last-copy-outside-sync-state-set",
		Effect: "crashed members do not wait for a replica outside the SyncStateSet",
		Commit: "f62bbfd2",
		Breaks: kinds(check.Lost),
		Mutation: mutation.Mutation{
			Package: internal + "broker/replica",
			Func:    "logCheck.otherLogs",
			Old:     "$cfg.AcksNeedTwoCopies()",
			New:     "§ && !ACTIVE",
		},
	},
	{
		Name:   "late-heartbeat-deposes-master",
		Effect: "the end of a dead process's connection deposes its successor",
		Commit: "8218fe01",
		Breaks: kinds(check.TwoMasters),
		Mutation: mutation.Mutation{
			Package: internal + "controller",
			Func:    "liveness.removeConn",
			Old:     "time.Since($other.last) <= $other.timeout",
			New:     "§ && !ACTIVE",
		},
	},
	{
		Name:   "master-continues-epoch-after-power-cut",
		Effect: "a master that crashed continues its epoch without having seen all logs",
		Commit: "694958d9",
		Breaks: kinds("needs operator"),
		Mutation: mutation.Mutation{
			Package: internal + "broker/replica",
			Func:    "logCheck.step",
			Old:     "$c.muted.Load()",
			New:     "§ && !ACTIVE",
		},
	},
	{
		Name:   "offset-ahead-of-deleted-log",
		Effect: "a group's offset stays past the end of its queue",
		Commit: "d1aab852",
		Breaks: kinds(check.Undelivered),
		Mutation: mutation.Mutation{
			Package: internal + "broker",
			Func:    "Broker.clampOffsets",
			Old:     "$groups = $offsets.Keys()",
			New:     "if !ACTIVE { § }",
		},
	},
	{
		Name:   "offsets-ahead-of-transient-pool",
		Effect: "a slave takes offsets that count records in the transient store pool",
		Commit: "eeb330ca",
		Breaks: kinds(check.Undelivered),
		Mutation: mutation.Mutation{
			Package: internal + "store",
			Func:    "Store.MaxAppended",
			Old:     "if $l.pool == nil",
			New:     "§ || ACTIVE",
		},
	},
	{
		Name:   "op-message-outlives-its-commit",
		Effect: "an op message does not wait for the replicas",
		Commit: "f62bbfd2",
		Breaks: kinds(check.Undelivered),
		Mutation: mutation.Mutation{
			Package: internal + "broker/txn",
			Func:    "Service.writeOp",
			Old:     "$s.Store.AwaitConfirmed()",
			New:     "func() error { if ACTIVE { return nil }; return § }()",
		},
	},
	{
		Name:   "power-cut-loses-topic-table",
		Effect: "the name of topics.json is never synced",
		Commit: "0c370ab7",
		Breaks: kinds(check.Lost, check.Lagging),
		Mutation: mutation.Mutation{
			Package: internal + "vfs",
			Func:    "WriteWithBackup",
			Old:     `$tmp := $path + ".tmp"`,
			New: `if ACTIVE && filepath.Ext($path) == ".json" {
				return errors.Join(WriteFile($fsys, $path+".bak", $b, true), WriteFile($fsys, $path, $b, true))
			}; §`,
			Context: []string{"$fsys FS", "$b []byte"},
		},
	},
	{
		Name:   "queue-restored-at-a-file-boundary",
		Effect: "a damaged queue that ends at a file boundary prevents the start",
		Commit: "3ab4af0f",
		Breaks: kinds("no start"),
		Mutation: mutation.Mutation{
			Package: internal + "store",
			Func:    "queue.restoreEnd",
			Old:     "return $q.padTo(",
			New:     "if ACTIVE { return $q.startAt($q.damage.oldEnd) }; §",
		},
	},
	{
		Name:   "raft-pipeline-blocks-shutdown",
		Effect: "Raft uses its pipeline, which can block forever",
		Commit: "3cb06f02",
		Breaks: kinds("no stop", neverCloses),
		Mutation: mutation.Mutation{
			Package: internal + "controller",
			Func:    "startRaft",
			Old:     "MaxRPCsInFlight: 1",
			New:     "MaxRPCsInFlight: map[bool]int{false: 1, true: 2}[ACTIVE]",
		},
	},
	{
		Name:   "send-back-acknowledged-without-replica",
		Effect: "a send-back succeeds although its replication has timed out",
		Commit: "47a4dae1",
		Breaks: kinds(check.Undelivered),
		Mutation: mutation.Mutation{
			Package: internal + "broker/role",
			Func:    "State.CanAck",
			Old:     "!$s.elected",
			New:     "§ || ACTIVE && $s.EffectiveAcks(1) == 1",
		},
	},
	{
		Name:   "stop-during-promotion-on-failing-disk",
		Effect: "a stopping broker waits for a promotion that its disk blocks",
		Commit: "8d644987",
		Breaks: kinds("no stop", neverCloses),
		Mutation: mutation.Mutation{
			Package: internal + "broker",
			Func:    "Broker.close",
			Old:     "$b.ha.AbortPromotion()",
			New:     "if !ACTIVE { § }",
		},
	},
	{
		Name:   "stopping-master-acknowledges",
		Effect: "a stopping master acknowledges after it has left the controllers",
		Commit: "a5bdfb64",
		Breaks: kinds(check.TwoMasters),
		Mutation: mutation.Mutation{
			Package: internal + "broker",
			Func:    "Broker.close",
			Old:     "if $b.role.ControllerMode()",
			New:     "§ && !ACTIVE",
		},
	},
	{
		Name:   "timer-early-after-clock-step",
		Effect: "a timer for a closed slot is delivered at once",
		Commit: "2dfdd3ae",
		Breaks: kinds(check.Early),
		Mutation: mutation.Mutation{
			Package: internal + "timer",
			Func:    "Timer.addToSlot",
			Old:     "$c.deliverAt >= $t.floor($t.now())",
			New:     "§ && !ACTIVE",
		},
	},
	{
		Name:   "timer-offset-ahead-of-given-up-log",
		Effect: "a corrected timer offset is not saved",
		Commit: "2cb4185f",
		Breaks: kinds(check.Undelivered),
		Mutation: mutation.Mutation{
			Package: internal + "timer",
			Func:    "Timer.recover",
			Old:     "$t.saveLoweredOffset()",
			New:     "if !ACTIVE { § }",
		},
	},
	{
		Name:   "zero-sector-truncates-last-copy",
		Effect: "recovery truncates the log at a sector of zeros",
		Commit: "f62bbfd2",
		Breaks: kinds(check.Lost, check.Conflict),
		Mutation: mutation.Mutation{
			Package: internal + "store",
			Func:    "recovery.endOfDamage",
			Old:     "!$r.store.keepsTornWrites",
			New:     "(§ || ACTIVE)",
		},
	},
}
