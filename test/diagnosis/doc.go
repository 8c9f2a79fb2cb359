// Package diagnosis tests the findings of rmqbench from outside. It reproduces the cause of a production incident by its
// real mechanism, gives a run only the cluster's address, and compares the findings with the truth. It knows nothing of
// the rules behind them.
//
// The trials need the build tag diagnosis. Without it, the package scores the recorded trials in testdata.
// Each archive is a directory that KEEP has left, with its truth.json, and is packed as test/histories describes.
// Replace all of them together, so that they are no selection.
package diagnosis
