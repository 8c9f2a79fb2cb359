package profiles

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/profiles/target"
)

const (
	addressServerTimeout = 5 * time.Second
	maxAddressListBytes  = 64 << 10
)

var (
	// addressURL matches an address that is written as a URL without a path, and captures its scheme and its HOST[:PORT].
	addressURL = regexp.MustCompile(`(?i)^(https?)://([^/]+)/?$`)
	// addressServerURL matches a single URL with a path. Only its user and its query may contain the separators of a list.
	addressServerURL = regexp.MustCompile(`(?i)^https?://([^/?\s]*@)?[^/?@;,\s]+/[^/?@;,\s][^?@;,\s]*(\?\S*)?$`)
	// instanceAddress matches the address of a cloud instance, and captures the instance's ID.
	instanceAddress = regexp.MustCompile(`^(MQ_INST_\w+_\w+)\.`)
)

// SplitAddresses splits a list of addresses at semicolons, as RocketMQ's tools do, or at commas, and returns each as
// HOST:PORT. An address may be written as a URL without a path, as the consoles of cloud services give it. Like RocketMQ's
// clients, SplitAddresses does not take https for a request to use TLS.
func SplitAddresses(list string) ([]string, error) {
	all := splitList(list)
	if len(all) == 0 || strings.Contains(list, "@") { // a password may contain separators
		return nil, CheckAddress(list)
	}

	for i, address := range all {
		all[i] = withoutScheme(address)
		if CheckAddress(all[i]) != nil {
			return nil, notAnAddressError(address)
		}
	}

	return all, nil
}

func splitList(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return strings.ContainsRune(";, \t\r\n", r) })
}

// withoutScheme returns the HOST:PORT of a URL without a path, and any other text as it is.
func withoutScheme(address string) string {
	parts := addressURL.FindStringSubmatch(address)
	if parts == nil {
		return address
	}

	scheme, host := parts[1], parts[2]
	switch hasPort := strings.LastIndexByte(host, ':') > strings.LastIndexByte(host, ']'); {
	case hasPort:
		return host
	case strings.EqualFold(scheme, "https"):
		return host + ":443"
	}
	return host + ":80"
}

// CheckAddress returns an error unless s has the form HOST:PORT.
func CheckAddress(s string) error {
	host, port, _ := net.SplitHostPort(s)
	number, err := strconv.Atoi(port)

	hasPort := err == nil && 1 <= number && number <= 65535
	hasHost := host != "" && !strings.ContainsAny(host, "@?=/")
	if !hasHost || !hasPort {
		return notAnAddressError(s)
	}
	return nil
}

// notAnAddressError does not repeat a text that may contain a secret.
func notAnAddressError(s string) error {
	isBareIPv6 := strings.Count(s, ":") > 1 && !strings.ContainsAny(s, "[/")
	switch {
	case strings.ContainsAny(s, "@?="):
		return i18n.Errorf("an address cannot have a user or a query: write HOST:PORT, and give the user with accessKey")
	case isBareIPv6:
		return i18n.Errorf("%q is not an address: write an IPv6 address in brackets, as in [fd00::1]:9876", s)
	}
	return i18n.Errorf("%q is not an address: write HOST:PORT, for example 10.0.0.1:9876 (name server) or 10.0.0.1:8081 (proxy)", s)
}

// ParseNameServers reads the value of namesrv, which is either a list as in SplitAddresses, or the URL of an address
// server (see Profile.AddressServer). A URL with a path is that of an address server.
func ParseNameServers(value string) (addresses []string, addressServer string, err error) {
	value = strings.TrimSpace(value)
	if addressServerURL.MatchString(value) {
		if _, err := url.Parse(value); err != nil { // the error would repeat the URL with its secrets
			return nil, "", i18n.Errorf("%s is not a valid URL", secret.ConcealURLs(value))
		}
		return nil, value, nil
	}

	if slices.ContainsFunc(splitList(value), addressServerURL.MatchString) {
		return nil, "", i18n.Errorf("a URL with a path names an address server, which lists all name servers: give it alone")
	}
	addresses, err = SplitAddresses(value)
	return addresses, "", err
}

func (p *Profile) setNameServers(value string) (err error) {
	defer p.updateNamespace(p.instanceID())
	p.NameServers, p.AddressServer, err = ParseNameServers(value)
	return err
}

func (p *Profile) setEndpoints(value string) (err error) {
	defer p.updateNamespace(p.instanceID())
	p.Endpoints, err = SplitAddresses(value)
	return err
}

// instanceID returns the ID of the cloud instance in the first address of p, or "".
func (p *Profile) instanceID() string {
	parts := instanceAddress.FindStringSubmatch(strings.Join(slices.Concat(p.NameServers, p.Endpoints), ";"))
	if parts == nil {
		return ""
	}
	return parts[1]
}

// updateNamespace makes the ID of a cloud instance the namespace, unless the user has chosen another one (Java:
// ClientConfig.getNamespace). formerID is that of the addresses that were replaced.
func (p *Profile) updateNamespace(formerID string) {
	if p.Namespace == formerID {
		p.Namespace = p.instanceID()
	}
}

// NamesNameServers reports whether p has the addresses of name servers, or an address server that lists them.
func (p *Profile) NamesNameServers() bool { return len(p.NameServers) > 0 || p.AddressServer != "" }

// Locate returns p, or a copy with the name servers that its address server lists now. Call it where the clients run,
// because the address server may be reachable only from there. The errors are those of FetchNameServers.
func (p *Profile) Locate(ctx context.Context) (*Profile, error) {
	if p.AddressServer == "" || len(p.NameServers) > 0 {
		return p, nil
	}

	nameServers, err := p.FetchNameServers(ctx)
	if err != nil {
		return nil, err
	}

	located := *p
	located.NameServers = nameServers
	return &located, nil
}

// FetchNameServers returns the name servers that the address server of p lists (Java: DefaultTopAddressing). The error
// contains no secret of the URL, and wraps target.ErrUsage if the URL leads to something else than a list.
func (p *Profile) FetchNameServers(ctx context.Context) ([]string, error) {
	shown := secret.ConcealURLs(p.AddressServer)
	status, body, err := fetchPage(ctx, p.AddressServer)
	if failure, ok := errors.AsType[*url.Error](err); ok {
		err = failure.Err // without the URL
	}

	switch {
	case err != nil:
		return nil, i18n.Errorf("the address server %s is not reachable; check the URL and that it is up: %w", shown, err)
	case status >= http.StatusInternalServerError:
		return nil, i18n.Errorf("the address server %s responded with the status %d: check that it works", shown, status)
	case status != http.StatusOK:
		return nil, target.UsageError(i18n.Errorf("the address server %s responded with the status %d: check the URL", shown, status))
	}

	// Java's clients read only the first line. The error does not show it, because a page may repeat the secrets of the URL.
	firstLine, _, _ := strings.Cut(strings.TrimSpace(body), "\n")
	nameServers, err := SplitAddresses(firstLine)
	if err != nil {
		return nil, target.UsageError(i18n.Errorf("the address server %s lists no name servers: "+
			"check that the first line of this page has the form HOST:PORT;HOST:PORT", shown))
	}
	return nameServers, nil
}

// fetchPage returns the HTTP status of a page, and the beginning of its body.
func fetchPage(ctx context.Context, location string) (status int, body string, err error) {
	ctx, cancel := context.WithTimeout(ctx, addressServerTimeout)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, location, http.NoBody)
	if err != nil {
		return 0, "", err
	}
	request.Close = true // the next request has to resolve the server's name again

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close() //nolint:errcheck // only read from

	text, err := io.ReadAll(io.LimitReader(response.Body, maxAddressListBytes))
	return response.StatusCode, string(text), err
}
