package calibrate

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"

	"rmqbench/internal/child"
	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// echoReady is what the server prints once it listens, followed by its address.
const echoReady = "echo listens on "

// echoQueues is how many queues any topic has on this server.
const echoQueues = 8

// Echo is a running echo server: a name server and broker that acknowledges sends without storing them. No
// broker on this machine can be faster.
type Echo struct {
	Address string
	cmd     *exec.Cmd
	stdin   io.Closer
}

// StartEcho starts a process that calls ServeEcho. Like a broker, it shares the machine
// with the load generator. It ends with Close, and also when this process ends.
func StartEcho(ctx context.Context, command []string) (*Echo, error) {
	if len(command) == 0 {
		return nil, i18n.Errorf("no command is given to start the echo server")
	}

	cmd := child.Command(ctx, command[0], command[1:]...)
	stdin, err := cmd.StdinPipe() // the server ends when this closes
	if err != nil {
		return nil, err
	}

	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, i18n.Errorf("starting the echo server: %w", err)
	}

	e := &Echo{cmd: cmd, stdin: stdin}
	line, err := bufio.NewReader(out).ReadString('\n')
	address, ready := strings.CutPrefix(strings.TrimSpace(line), echoReady)
	if err != nil || !ready {
		e.Close()
		if ctx.Err() != nil {
			return nil, interruptedError(ctx)
		}
		return nil, i18n.Errorf("the echo server did not start; its output was %q", line)
	}

	e.Address = address
	return e, nil
}

// PID returns the ID of the server's process.
func (e *Echo) PID() int { return e.cmd.Process.Pid }

// Close stops the server and waits for it to exit.
func (e *Echo) Close() {
	_ = e.stdin.Close()
	_ = e.cmd.Wait() // the exit status does not matter
}

// ServeEcho runs an echo server until in ends. It prints its address to out.
func ServeEcho(in io.Reader, out io.Writer) error {
	s := remoting.NewServer(remoting.ServerOptions{})

	// The handlers must be registered before the server listens, but their routes name the port that it gets.
	address := make(chan string, 1)
	handleEcho(s, sync.OnceValue(func() string { return <-address }))

	bound, err := s.Listen("127.0.0.1:0")
	if err != nil {
		return i18n.Errorf("the echo server cannot listen: %w", err)
	}
	defer s.Shutdown(context.Background()) //nolint:errcheck // the process ends

	address <- bound.String()
	return AnnounceEcho(bound.String(), in, out)
}

// AnnounceEcho tells StartEcho the address of a server, and waits until in ends. It lets a command run another server than
// that of ServeEcho.
func AnnounceEcho(address string, in io.Reader, out io.Writer) error {
	if _, err := fmt.Fprintln(out, echoReady+address); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, in)
	return err
}

// handleEcho registers the handlers of a name server with one broker, and of that broker.
func handleEcho(s *remoting.Server, address func() string) {
	s.Handle(protocol.CodeGetRouteInfoByTopic, func(r *remoting.Request) {
		r.Reply(&protocol.Command{Body: protocol.Marshal(protocol.TopicRouteData{
			BrokerDatas: []protocol.BrokerData{{Cluster: "echo", BrokerName: "echo", BrokerAddrs: map[int64]string{0: address()}}},
			QueueDatas:  []protocol.QueueData{{BrokerName: "echo", ReadQueueNums: echoQueues, WriteQueueNums: echoQueues, Perm: 6}},
		})})
	})

	s.Handle(protocol.CodeHeartBeat, func(r *remoting.Request) { r.Reply(&protocol.Command{}) })

	for _, code := range []protocol.RequestCode{protocol.CodeSendMessageV2, protocol.CodeSendBatchMessage} {
		s.Handle(code, func(r *remoting.Request) {
			resp := r.Response()
			resp.Header = sendResponse
			r.Reply(resp)
		}, remoting.Inline())
	}
}

// sendResponse is the header of every send response. Its offset is unknown (-1), because the ledger would see a
// constant one as a conflict.
var sendResponse = &protocol.SendMessageResponseHeader{
	MsgID:       strings.Repeat("0", 32),
	QueueOffset: -1,
	Region:      "DefaultRegion",
	TraceOn:     true,
}
