package runner

import (
	"context"

	"rmqbench/internal/kubectl"
	"rmqbench/profiles"
	"rmqbench/workloads/internal/rpc"
)

// These are the methods that a coordinator calls on its Remote, which has the user's shell and
// kubeconfig.
const (
	podsMethod  rpc.Method[rpc.None, []kubectl.Pod]      = "operator.pods"
	applyMethod rpc.Method[profiles.Operation, rpc.None] = "operator.apply"
)

// forwardedOperator is a profiles.Operator that forwards each call to the other end of a
// connection.
type forwardedOperator struct{ conn *rpc.Conn }

func (o forwardedOperator) Pods(ctx context.Context) ([]kubectl.Pod, error) {
	return podsMethod.Call(ctx, o.conn, rpc.None{})
}

func (o forwardedOperator) Apply(ctx context.Context, op profiles.Operation) error {
	_, err := applyMethod.Call(ctx, o.conn, op)
	return err
}

func serveOperator(conn *rpc.Conn, o profiles.Operator) {
	podsMethod.Handle(conn, func(ctx context.Context, _ rpc.None) ([]kubectl.Pod, error) { return o.Pods(ctx) })
	applyMethod.Handle(conn, func(ctx context.Context, op profiles.Operation) (rpc.None, error) {
		return rpc.None{}, o.Apply(ctx, op)
	})
}
