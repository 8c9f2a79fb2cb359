package clientgo

import (
	"sync"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	client "github.com/apache/rocketmq-client-go/v2/producer"
)

// tlsState is the client's current TLS setting.
var tlsState struct {
	sync.Mutex
	on bool
}

// setTLS tells the client whether its connections use TLS. The client has one setting
// for the whole process, which the options of any new producer change. Connections read
// it while producers are created, so it must not change then. That is why setTLS tries
// to create a producer without a name server, which sets the option and then fails.
func setTLS(on bool) {
	tlsState.Lock()
	defer tlsState.Unlock()
	if tlsState.on == on {
		return
	}
	tlsState.on = on
	_, _ = client.NewDefaultProducer(client.WithTls(on), client.WithNsResolver(primitive.NewPassthroughResolver([]string{})))
}
