package wire

import (
	"context"
	"fmt"

	"rmqbench/refbroker/protocol"
)

// Ask sends one request to the node at an address and returns the fields and the body
// of the answer. The body is in standard JSON, even if the node's JSON was not. An
// answer with any code but success is an error. Ask closes its connection afterwards,
// so it is meant for occasional requests.
func Ask(ctx context.Context, address string, code int32, fields map[string]string) (answer map[string]string, body []byte, err error) {
	return Access{}.Ask(ctx, address, code, fields)
}

// Ask is like the function Ask, for a secured target.
func (a Access) Ask(ctx context.Context, address string, code int32, fields map[string]string) (answer map[string]string, body []byte, err error) {
	client := a.Client()
	defer client.Close()
	cmd := &protocol.Command{Code: protocol.RequestCode(code)}
	for key, value := range fields {
		cmd.Fields = append(cmd.Fields, protocol.Field{Key: key, Value: value})
	}
	got, err := invoke(ctx, client, address, cmd)
	if err != nil {
		return nil, nil, err
	}
	answer = map[string]string{}
	for _, f := range got.Fields {
		answer[f.Key] = f.Value
	}
	if len(got.Body) > 0 {
		if body, err = protocol.LenientJSON(got.Body); err != nil {
			return nil, nil, fmt.Errorf("%s answered request %d: %w", address, code, err)
		}
	}
	return answer, body, nil
}
