package wire

import (
	"context"
	"fmt"

	"rmqbench/workloads/driver"
)

// Slaves asks every master how far its slaves are behind, as mqadmin haStatus
// does. A master that does not answer is left out, with an error.
func (a *Admin) Slaves(ctx context.Context) (map[string]driver.Slave, error) {
	masters, err := a.names.masters(ctx)
	if err != nil {
		return nil, fmt.Errorf("replication of the cluster: %w", err)
	}
	out := map[string]driver.Slave{}
	for name, addr := range masters {
		status, failed := a.node(addr).HAStatus(ctx)
		if failed != nil {
			err = fmt.Errorf("replication of broker %s: %w", name, failed)
			continue
		}
		for _, s := range status.HAConnectionInfo {
			if have, ok := out[name]; s.SlaveAckOffset >= 0 && (!ok || s.Diff > have.Behind) { // below 0: the slave has not reported yet
				out[name] = driver.Slave{Confirmed: s.SlaveAckOffset, Behind: s.Diff}
			}
		}
	}
	return out, err
}
