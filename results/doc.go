// Package results defines the versioned record of a run: what was planned, what was
// measured and on which machine, and whether the measurement is valid.
//
// A run lives in a folder. run.json holds the summary (this package's Run),
// timeline.jsonl one Point a line as the run went on, *.hlog the latency
// histograms as HdrHistogram interval logs. The folder is written while the run
// goes on, so that what was measured survives the death of the generator.
//
// Latencies are integers in microseconds, times are RFC 3339 in UTC.
//
// # Files of the package
//
//	results.go      a run: what run.json says
//	schema.go       the JSON Schema of run.json; normal.go makes a run fit it
//	environment.go  the machine; disk.go: its disk and its limits
//	latency.go      percentiles; samples.go: all samples, names.go: the logs that have them
//	throughput.go   the definition of throughput and offered rate
//	fault.go        faults and their effects
//	metrics.go      every figure by its name; counted.go: those that leave out the warm-up
//	coverage.go     which counts of the ledger were checked; the outcomes of errors
//
//	writer.go       the folder of a run while it goes on; hlog.go, encode.go: its histograms
//	record.go       the folder of a run as it is read; timeline.go: its intervals
//	recover.go      the run of a generator that died
//	archive.go      a run in one file, without what secrets.go conceals; cells.go: tables without formulas
//	merge.go        the shards of a load become one run: merge_logs.go, merge_points.go, merge_ledger.go
//	baseline.go     what later runs are compared with
//	capacity.go     a search for the highest rate
//
// The ledger, which the load engine keeps:
//
//	ledgerstate.go    its accounts; ledgerfile.go writes them, ledgermerge.go joins those of several generators
//	ledgerfigures.go  what was lost; ledgercause.go: why a message came again
//	ledgerconsistency.go  offsets that contradict each other, skips, messages that disappeared
//	sequences.go      sets of numbers; sequences_ops.go joins them, sequences_file.go writes them
//	places.go         where messages are stored
package results
