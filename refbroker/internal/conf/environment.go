package conf

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/user"
	"strings"

	"rmqbench/refbroker/internal/vnet"
)

const maxAddressList = 64 << 10

// FetchNameServers gets the name servers of an environment from an address server (Java: DefaultTopAddressing).
// The response is one line of addresses, separated by semicolons. The default port of domain is 8080.
func FetchNameServers(ctx context.Context, network vnet.Network, domain, environment string) ([]string, error) {
	if !strings.Contains(domain, ":") {
		domain += ":8080"
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+domain+"/rocketmq/"+environment, http.NoBody)
	if err != nil {
		return nil, err
	}

	req.Close = true
	client := http.DefaultClient // honors HTTP_PROXY
	if network != nil {
		dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return network.Dial(ctx, addr) }
		client = &http.Client{Transport: &http.Transport{DialContext: dial}}
	}

	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() //nolint:errcheck // only read from

	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s responded with %s", req.URL, resp.Status)
	}

	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAddressList))
	if err != nil {
		return nil, fmt.Errorf("response of %s: %w", req.URL, err)
	}

	first, _, _ := strings.Cut(strings.TrimSpace(string(body)), "\n")
	list := strings.FieldsFunc(first, func(r rune) bool { return r == ';' || r == '\r' || r == ' ' })
	if len(list) == 0 {
		return nil, fmt.Errorf("%s lists no name servers", req.URL)
	}

	return list, nil
}

// tlsFile is Java's default tls.config.file, with the TLS settings that all programs on a machine share.
const tlsFile = "/etc/rocketmq/tls.properties"

// LoadTLS reads the shared TLS settings into targets. The file is the one that tls.config.file names among a
// program's own settings, else tlsFile if it exists. It is an error if a file that is named cannot be read.
func LoadTLS(log *slog.Logger, own *Properties, targets ...any) error {
	path, named := own.Get("tls.config.file")
	if !named {
		path = tlsFile
	}

	p, err := Load(path)
	switch {
	case err != nil && named:
		return err
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		log.Warn("TLS settings have no effect", "err", err)
	}

	Warn(log, Apply(p, targets...))
	return nil
}

// Home returns the default parent directory of RocketMQ's stores and settings: $HOME or, for a service without
// that variable, the user's home directory from the system's database. If there is neither, it returns "", and
// no node starts.
func Home() string {
	if home := os.Getenv("HOME"); home != "" {
		return home
	}
	u, err := user.Current()
	if err != nil {
		return ""
	}
	return u.HomeDir
}

// NameServers returns the environment variable NAMESRV_ADDR: addresses separated by ";".
func NameServers() string { return os.Getenv("NAMESRV_ADDR") }

// RocketMQHome returns the environment variable ROCKETMQ_HOME. Unlike Java's, these nodes start without it.
func RocketMQHome() string { return os.Getenv("ROCKETMQ_HOME") }
