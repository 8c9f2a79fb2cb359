package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"rmqbench/refbroker/cli"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// startProxy starts refbroker's proxy in front of the target, and returns its gRPC address.
func (t *target) startProxy() (addr string, err error) {
	dir, err := os.MkdirTemp("", "plant")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a temporary file

	file := filepath.Join(dir, "proxy.json")
	const config = `{"rocketMQClusterName": "` + clusterName +
		`", "bindAddress": "127.0.0.1", "grpcServerPort": 0, "remotingListenPort": -1}`
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return "", err
	}

	ctx, cancel := context.WithCancel(context.Background())
	output, w := io.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		cli.Run(ctx, []string{"proxy", "-n", t.addr, "-pc", file, "--log", "error"}, w, w)
		_ = w.Close()
	}()

	t.stopProxy = func() {
		cancel()
		<-ended
	}

	line, _ := bufio.NewReader(output).ReadString('\n') // the address, or else the error
	_ = output.Close()
	_, addr, started := strings.Cut(strings.TrimSpace(line), "startup successfully, address ")
	if !started {
		return "", fmt.Errorf("starting the proxy: %s", line)
	}

	return addr, nil
}

// topicConfig tells the proxy that a topic accepts all types of message.
func (*target) topicConfig(r *remoting.Request) {
	r.ReplyJSON(&protocol.TopicConfig{Attributes: map[string]string{"message.type": "MIXED"}})
}

// groupConfig makes the proxy use the defaults.
func (*target) groupConfig(r *remoting.Request) {
	r.Error(protocol.RespSubscriptionGroupNotExist, "no such group")
}

// pop holds a pop until there are messages. Popping commits them: the target ignores acks and never redelivers.
func (t *target) pop(r *remoting.Request, h *protocol.PopMessageRequestHeader) {
	t.longPoll(time.Duration(h.PollTime)*time.Millisecond, func(expired bool) bool {
		var body []byte
		var starts []string
		for _, q := range t.topics[h.Topic] {
			key := offsetKey(h.ConsumerGroup, q.topic, q.number)
			next := t.offsets[key]
			starts = append(starts, fmt.Sprintf("0 %d %d", q.number, next))
			pull := protocol.PullMessageRequestHeader{ConsumerGroup: h.ConsumerGroup, QueueOffset: next, MaxMsgNums: math.MaxInt32}
			body = append(body, q.read(&pull, &next)...)
			t.offsets[key] = next
		}

		switch {
		case len(body) > 0:
			r.Reply(&protocol.Command{Body: body, Header: &protocol.PopMessageResponseHeader{
				PopTime:         time.Now().UnixMilli(),
				InvisibleTime:   h.InvisibleTime,
				StartOffsetInfo: strings.Join(starts, ";"),
			}})
		case expired:
			r.Error(protocol.RespPollingTimeout, "no message")
		default:
			return false
		}

		return true
	})
}
