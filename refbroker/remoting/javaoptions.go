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

// JavaProperties returns the -D properties among the JVM options in JAVA_OPT and JAVA_OPT_EXT, such as "-Xmx1g
// -Dtls.enable=true". JAVA_OPT_EXT takes precedence. Like Java's start scripts, it splits options at white
// space, even within quotes.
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

// ToolNameServers fetches the name servers from an address server, as Java's tools do if none are given. The
// property rocketmq.namesrv.domain (host or host:port) names the server, and rocketmq.namesrv.domain.subgroup
// the page, by default nsaddr. Without the first property it returns nil.
func ToolNameServers(ctx context.Context, properties map[string]string) ([]string, error) {
	domain := properties["rocketmq.namesrv.domain"]
	if domain == "" {
		return nil, nil
	}
	return conf.FetchNameServers(ctx, nil, domain, cmp.Or(properties["rocketmq.namesrv.domain.subgroup"], "nsaddr"))
}

// maxFrameLimit bounds FrameLimit. A frame begins with the high byte of its length, which below this limit is
// at most 12. Everything else that may begin a connection starts with 13 or more.
const maxFrameLimit = 13 << 24

// FrameLimit returns the maximum length of a frame in bytes, including its length field: protocol.MaxFrame, or
// the value of Java's property com.rocketmq.remoting.frameMaxLength. A server also rejects frames longer than a
// quarter of its memory budget.
//
// If the property is invalid, FrameLimit returns an error together with protocol.MaxFrame, which servers and
// clients then use. A program should call it at startup and report the error.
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
