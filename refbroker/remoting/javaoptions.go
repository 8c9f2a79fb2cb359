package remoting

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/protocol"
)

// JavaProperties returns the properties among the options of a JVM, such as
// "-Xmx1g -Dtls.enable=true". People who run Java's scripts set them in JAVA_OPT, and in
// JAVA_OPT_EXT, which counts if both have a property. As the scripts do, JavaProperties
// splits the options at blanks, even within quotes.
func JavaProperties() map[string]string {
	all := map[string]string{}
	for option := range strings.FieldsFuncSeq(os.Getenv("JAVA_OPT")+" "+os.Getenv("JAVA_OPT_EXT"), isShellSpace) {
		if property, ok := strings.CutPrefix(option, "-D"); ok {
			key, value, _ := strings.Cut(property, "=")
			all[key] = value
		}
	}
	return all
}

// ToolNameServers asks an address server for the name servers, as Java's tools do if
// nobody has named any. The properties say which one: rocketmq.namesrv.domain, host or
// host:port, and the page rocketmq.namesrv.domain.subgroup, by default nsaddr. Without the
// first, ToolNameServers returns none.
func ToolNameServers(ctx context.Context, properties map[string]string) ([]string, error) {
	domain := properties["rocketmq.namesrv.domain"]
	if domain == "" {
		return nil, nil
	}
	return conf.FetchNameServers(ctx, domain, cmp.Or(properties["rocketmq.namesrv.domain.subgroup"], "nsaddr"))
}

// maxFrameLimit bounds FrameLimit. The first byte of a frame is the highest of its length.
// Below this limit it is at most 12, and the first byte of anything else that a connection
// may begin with is at least 13.
const maxFrameLimit = 13 << 24

// FrameLimit returns the length of the longest frame that servers and clients send and
// accept, in bytes, its length field included: protocol.MaxFrame, or what Java's property
// com.rocketmq.remoting.frameMaxLength allows. A server accepts a frame only if it is no
// longer than a quarter of its memory budget.
//
// An error says how the property is wrong, and comes with protocol.MaxFrame, which servers
// and clients use then. A program should call FrameLimit when it starts, and show the error.
func FrameLimit() (int, error) {
	const property = "com.rocketmq.remoting.frameMaxLength"
	value, set := JavaProperties()[property]
	if !set {
		return protocol.MaxFrame, nil
	}
	limit, err := strconv.Atoi(value)
	if err != nil || limit < protocol.MaxFrame || limit > maxFrameLimit {
		return protocol.MaxFrame, fmt.Errorf("-D%s=%s in JAVA_OPT or JAVA_OPT_EXT: want a number of bytes from %d to %d",
			property, value, protocol.MaxFrame, maxFrameLimit)
	}
	return limit, nil
}

// isShellSpace reports whether the shell that runs Java's scripts splits words at r.
func isShellSpace(r rune) bool { return r == ' ' || r == '\t' || r == '\n' }
