package runner

import (
	"context"
	"errors"

	"rmqbench/workloads/derive"
	"rmqbench/workloads/internal/load"
)

// Derive returns a workload that resembles the stored traffic of the external RocketMQ cluster that o.Profile and o.Set
// describe. Derive does not modify the cluster. It fills in the connection settings of cfg, and prefixes the topics with the
// profile's namespace. Errors in the input wrap ErrUsage.
func Derive(ctx context.Context, o Options, cfg derive.Config) (*derive.Result, error) {
	j, admin, err := connectAdmin(o,
		usagef("--from-topic needs the name servers of a running RocketMQ cluster: add --namesrv HOST:PORT"))
	if err != nil {
		return nil, err
	}
	defer func() { _ = admin.Close() }()

	topics := cfg.Topics
	cfg.NameServers = j.Profile.NameServers
	cfg.Node = admin.Node

	cfg.Topics = nil
	for _, name := range topics {
		cfg.Topics = append(cfg.Topics, load.InNamespace(j.Profile.Namespace, name))
	}

	r, err := derive.Workload(ctx, cfg)
	if err = explainAuthError(err, j.Profile); isSetupProblem(err) || errors.As(err, new(derive.InputError)) {
		err = UsageError(err)
	}
	return r, err
}
