package profiles

import (
	"encoding/json"
	"strings"
)

// Access has what clients need for a secured target: credentials and TLS. The zero
// value is for a target without access control, over plain connections.
type Access struct {
	AccessKey string // name of a user; empty: requests are not signed
	SecretKey string // the user's password, which signs the requests
	TLS       bool
	CA        string // PEM file with the certificate authorities for the nodes' certificates; empty: these are not checked
}

// RocketMQ's settings for access control, with users and permissions stored in the
// broker's own folder.
const (
	authenticates = "authenticationEnabled"
	firstUser     = "initAuthenticationUser"
	ownUser       = "innerClientAuthenticationCredentials"
	keepsUsers    = "authenticationMetadataProvider"
	keepsRights   = "authorizationMetadataProvider"
	localUsers    = "org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider"
	localRights   = "org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider"
)

// Authenticates reports whether the brokers of p refuse unknown users. overrides are
// those in Options.
func (p *Profile) Authenticates(overrides map[string]string) bool {
	value, given := overrides[authenticates]
	if !given {
		value = p.Settings[authenticates]
	}
	return p.Kind != External && strings.EqualFold(value, "true")
}

// introduce configures the user of a, with all permissions, in a broker with
// authentication, unless its settings have other users. Brokers use the same user among
// themselves.
func (a *Access) introduce(conf map[string]string) {
	if a.AccessKey == "" || !strings.EqualFold(conf[authenticates], "true") {
		return
	}
	for key, value := range map[string]string{
		keepsUsers: localUsers, keepsRights: localRights,
		firstUser: object("username", a.AccessKey, "password", a.SecretKey),
		ownUser:   object("accessKey", a.AccessKey, "secretKey", a.SecretKey),
	} {
		if conf[key] == "" {
			conf[key] = value
		}
	}
}

// object returns a JSON object of keys and their values.
func object(pairs ...string) string {
	all := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		all[pairs[i]] = pairs[i+1]
	}
	text, _ := json.Marshal(all) // cannot fail: these are strings
	return string(text)
}
