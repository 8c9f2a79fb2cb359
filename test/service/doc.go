// Package service tests what rmqbench says about a service that it watches. The service in testdata
// runs on Apache's Java clients, and logs each call of its handler. That log, and the messages in
// its topic and its dead letter queue, are the truth. The package knows nothing of how rmqbench
// arrives at its results.
//
// `make test-service` runs the trials. Without the build tag java, the package applies the same
// checks to the recorded trials in testdata, which `make test-service RECORD=1` replaces.
package service
