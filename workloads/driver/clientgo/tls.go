package clientgo

import (
	"sync"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	client "github.com/apache/rocketmq-client-go/v2/producer"
)

// encrypted is the client's current TLS setting.
var encrypted struct {
	sync.Mutex
	on bool
}

// setTLS tells the client whether its connections use TLS. The client has one setting
// for the whole process, which the options of any new producer change. Connections read
// it while producers are created, so it must not change then. That is why setTLS tries
// to create a producer without a name server, which sets the option and then fails.
func setTLS(on bool) {
	encrypted.Lock()
	defer encrypted.Unlock()
	if encrypted.on == on {
		return
	}
	encrypted.on = on
	_, _ = client.NewDefaultProducer(client.WithTls(on), client.WithNsResolver(primitive.NewPassthroughResolver([]string{})))
}
