package fleet

import (
	"context"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/rpc"
	"rmqbench/workloads/internal/usage"
)

// installRequest has what decides the client of a driver; see driver.Spec.Install.
type installRequest struct {
	Driver   string
	System   string
	Protocol driver.Protocol
	Client   map[string]string
}

// installResponse has the name and version of a generator's client, or the reason why the generator has none.
type installResponse struct {
	Client string
	End    runEnd
}

// While it serves installMethod, a generator announces its downloads through noticeMethod.
const (
	installMethod rpc.Method[installRequest, installResponse] = "generator.install"
	noticeMethod  rpc.Method[i18n.Message, rpc.None]          = "generator.notice"
)

// Install has each generator install the client of a job's driver on its own machine. It returns a usage error if a generator
// gets another client than want, because a run records only one. notice must be safe for concurrent use.
func (f *Fleet) Install(ctx context.Context, job Job, want string, notice func(i18n.Message)) error {
	request := installRequest{
		Driver:   job.Driver,
		System:   job.Profile.System.String(),
		Protocol: driver.Protocol(job.Profile.Protocol),
		Client:   job.Profile.Client,
	}

	return collect.CallAll(f.generators, func(i int, conn *rpc.Conn) error {
		noticeMethod.Handle(conn, func(_ context.Context, text i18n.Message) (rpc.None, error) {
			notice(i18n.MessageOf(i18n.Errorf("generator %d (%s): %w", i, f.generators[i].Host, text.Err())))
			return rpc.None{}, nil
		})

		response, err := installMethod.Call(ctx, conn, request)
		switch {
		case err != nil:
			return err
		case response.End.err() != nil:
			return response.End.err()
		case response.Client != want:
			return usage.Errorf("its client is %s, but the coordinator's is %s: "+
				"set client.version, or put the same jars on all machines", response.Client, want)
		}
		return nil
	})
}

// install is the generator's side of Fleet.Install.
func (r installRequest) install(ctx context.Context, conn *rpc.Conn) (client string, err error) {
	spec, err := drivers.Find(r.Driver)
	if err != nil || spec.Install == nil {
		return "", err
	}

	notice := func(text i18n.Message) { _, _ = noticeMethod.Call(ctx, conn, text) } // fails only if the coordinator is gone
	return spec.Install(ctx, driver.Options{System: r.System, Protocol: r.Protocol, Client: r.Client}, notice)
}
