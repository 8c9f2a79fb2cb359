package accounting

import (
	"rmqbench/results"
	"rmqbench/workloads/internal/load/observation"
	"rmqbench/workloads/internal/load/recorder"
)

// maxDeliverySamples keeps a line of the timeline below the length that readers accept. The samples of further members are
// left out of that interval.
const maxDeliverySamples = 8000

// maxBrokerSamples does the same for results.Samples.ByBroker.
const maxBrokerSamples = 1000

// evidence has the generators' part of the next results.Samples.
type evidence struct {
	connections map[string]results.Connections
	deliveries  []results.DeliverySample
	byBroker    []results.DeliverySample
	windows     []results.SendWindow
}

func (e *evidence) addReport(r *observation.Report) {
	if e.connections == nil {
		e.connections = map[string]results.Connections{}
	}
	for address, c := range r.Connections {
		e.connections[address] = e.connections[address].Plus(c)
	}
	e.windows = append(e.windows, r.SendWindows...)
	e.deliveries = append(e.deliveries, r.Deliveries[:min(len(r.Deliveries), maxDeliverySamples-len(e.deliveries))]...)
	e.byBroker = append(e.byBroker, r.ByBroker[:min(len(r.ByBroker), maxBrokerSamples-len(e.byBroker))]...)
}

// addSamples moves the evidence of the current interval into s.
func (a *Aggregator) addSamples(s *results.Samples) {
	s.Connections = a.evidence.connections
	s.Deliveries = a.evidence.deliveries
	s.ByBroker = a.evidence.byBroker
	s.Lateness = map[string]int64{}
	s.SendWindows = a.evidence.windows
	a.evidence = evidence{}

	// Lateness is not recorded by broker, but it is what the latency has beyond the service time.
	for broker, ofBroker := range a.brokers {
		latency := ofBroker.interval.Hist[recorder.SendLatency]
		service := ofBroker.interval.Hist[recorder.SendService]
		if broker != allBrokers && latency.Count() > 0 {
			s.Lateness[broker] = max(0, int64(latency.Latency(0).Mean-service.Latency(0).Mean))
		}
	}
}
