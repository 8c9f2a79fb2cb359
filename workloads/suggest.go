package workloads

import (
	"strings"

	"rmqbench/profiles/strictyaml"
)

// synonyms are words that people write instead of the keys of the language.
var synonyms = strictyaml.Synonyms{
	"rate": {"tps", "qps", "throughput", "mps"}, "duration": {"time", "for", "length", "seconds", "period", "testDurationMinutes",
		"warmupDurationMinutes"},
	"size":    {"bytes", "messageSize", "recordSize", "body", "payload"},
	"count":   {"instances", "number", "connections", "clients", "workers", "producersPerTopic"},
	"members": {"instances", "count", "consumers", "consumerPerSubscription"}, "threads": {"concurrency", "parallelism"},
	"process": {"distribution", "pattern"}, "maxInFlight": {"inflight", "window", "pending", "threads"},
	"processing": {"delay", "work", "latency", "sleep"}, "tags": {"filter", "subscription", "expression", "tag"},
	"exponent": {"s", "skew", "theta", "alpha"}, "arrivals": {"load", "traffic", "producerRate"},
	"queues":  {"partitions", "queueNums", "partitionsPerTopic"},
	"content": {"payloadFile", "useRandomizedPayloads", "randomBytesRatio"}, "keys": {"keyDistributor"}, "closedLoop": {"vus", "users"},
	"kind": {"type"}, "distribution": {"type", "kind", "dist"}, "value": {"fixed"},
	"from": {"start", "min"}, "to": {"end", "max"}, "lognormal": {"normal", "gaussian", "log-normal"},
	"compressible": {"compressed", "text"}, "poisson": {"random"}, "constant": {"fixed", "uniform"},
	"receive": {"consume", "e2e", "endToEnd"}, "send": {"produce", "publish"}, "errorRate": {"errors", "failures"},
	"lost": {"loss", "missing"}, "duplicated": {"duplicates", "duplicate"},
	"phases": {"stages", "steps"}, "thresholds": {"asserts", "checks", "slo"},
}

func nearest(got string, candidates []string) string { return synonyms.Nearest(got, candidates) }

// didYouMean returns a suggestion for got, or the list of allowed words.
func didYouMean(got string, candidates []string) string {
	if word := nearest(got, candidates); word != "" {
		return "did you mean `" + word + "`?"
	}
	return oneOf(candidates)
}

// nestedObjects are the objects that have most keys of the language, with their paths.
var nestedObjects = []struct{ name, path string }{
	{"producer", "producers.NAME."}, {"consumer", "consumers.NAME."}, {"topic", "topics.NAME."}, {"phase", "phases.NAME."},
	{"demand", "phases.NAME.arrivals."},
}

// didYouMeanKey is didYouMean for a key of the object at path. For a top-level key it also suggests keys of
// nested objects.
func didYouMeanKey(path, got string, candidates []string) string {
	if path == "" && nearest(got, candidates) == "" {
		for _, p := range nestedObjects {
			if word := nearest(got, keysOf(p.name)); word != "" {
				return "did you mean `" + p.path + word + "`?"
			}
		}
	}
	return didYouMean(got, candidates)
}

// oneOf returns the list of allowed words.
func oneOf(candidates []string) string {
	const maximum = 16
	switch {
	case len(candidates) == 0:
		return ""
	case len(candidates) == 1:
		return "only `" + candidates[0] + "` is possible here"
	case len(candidates) > maximum:
		return "possible: `" + strings.Join(candidates[:maximum], "`, `") + "`, …"
	}
	return "possible: `" + strings.Join(candidates, "`, `") + "`"
}
