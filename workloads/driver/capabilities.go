package driver

import (
	"errors"
	"fmt"
	"strings"

	"rmqbench/workloads"
)

// Capabilities declares which features of the workload language a driver, an Admin or a target supports.
type Capabilities struct {
	// Provider names whose capabilities these are, for error messages: "the driver client-go".
	Provider string
	// Unsupported returns why a feature is not available and what to do instead, or "" if it is
	// available. A nil function means that all features are.
	Unsupported func(workloads.Feature) string
}

// CheckNeeds compares what a plan needs (workloads.Plan.Needs) with what the providers support. The
// error has one line for each feature that one of them lacks.
func CheckNeeds(needs []workloads.Need, providers ...Capabilities) error {
	var errs []error
	for _, n := range needs {
		for _, p := range providers {
			if p.Unsupported == nil {
				continue
			}
			if why := strings.TrimSuffix(p.Unsupported(n.Feature), "."); why != "" {
				errs = append(errs, fmt.Errorf("%s needs %s, which %s does not offer: %s", n.Who, n.Feature, p.Provider, why))
			}
		}
	}
	return errors.Join(errs...)
}

// AdminCapabilities derives capabilities from the optional interfaces that admin implements. admin may be nil.
func AdminCapabilities(admin Admin) Capabilities {
	_, rewinds := admin.(Rewinder)
	_, probes := admin.(Prober)
	return Capabilities{Provider: "the admin client", Unsupported: func(f workloads.Feature) string {
		switch {
		case f == workloads.Rewinds && !rewinds:
			return "it cannot reset consumer offsets; remove the rewind events"
		case f.IsFault() && !probes:
			return "it cannot probe the cluster during a fault; remove the fault events"
		}
		return ""
	}}
}
