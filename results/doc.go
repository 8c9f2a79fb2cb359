// Package results defines the versioned record of a run: what was planned, what was measured on which machine,
// and whether the measurement is valid. It also defines baselines and the record of a capacity search.
//
// A run is a directory. run.json holds the summary ([Run]), timeline.jsonl one [Point] per interval, and the
// *.hlog files the latencies as HdrHistogram interval logs. A [Writer] appends to the timeline and the logs
// during the run and replaces run.json atomically, so [Open] can recover the run of a generator that was
// killed.
//
// Invariants of the stored form: latencies are integer microseconds and times are UTC; secrets are concealed;
// what was not measured is absent or marked (see [Count]); and run.json of every released schema version
// stays readable.
//
// A Writer is safe for concurrent use. A [Record] is not: reading its logs may add to its Problems.
package results
