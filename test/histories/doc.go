// Package histories tests the analysis with the saved histories of real runs. It needs neither a cluster nor Java.
//
// A case is two files in testdata. NAME.tar.zst is an archive of the run. NAME.yaml says what was done to the cluster,
// and which result follows from that by docs/concepts/definitions.md. NAME begins with the kind of the brokers.
//
// The runs shared two cores with other work, so some have real stalls that nobody planned. Where an expectation was
// corrected after the run, the key "corrected" gives the evidence. The "relay" of some cases is a TCP proxy in front of
// the broker, which rejects, holds or drops single requests. In "steps", a node has started when its port is open.
//
// To add a case:
//
//  1. Write NAME.yaml, with the keys of the type recordedCase. Derive the expectation from what you will do to the
//     cluster, before you see a result.
//  2. Record a short run at a low rate: rmqbench run WORKLOAD --out NAME. Note the times of your own steps.
//  3. Keep only run.json, history.jsonl.zst, timeline.jsonl and phases.hlog. A killed run also needs ledger.bin and the
//     other .hlog files. Replace the paths and host names of your machine, also in the history.
//  4. Pack the directory: tar --owner=0 --group=0 -c NAME | zstd -19 > testdata/NAME.tar.zst
//
// If a case fails, find out from the timeline and the nodes' logs whether the analysis or the expectation is wrong. Do not
// copy a result into an expectation. This command prints the report of a case:
//
//	rmqbench report --reanalyse testdata/NAME.tar.zst
package histories
