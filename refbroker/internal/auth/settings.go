package auth

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"rmqbench/refbroker/protocol"
)

// Settings are the settings of Java's AuthConfig, without those of its caches: all users are in memory.
type Settings struct {
	Authentication          bool   `conf:"authenticationEnabled"` // requests have to be signed
	AuthenticationProvider  string `conf:"authenticationProvider"`
	AuthenticationMetadata  string `conf:"authenticationMetadataProvider"`
	AuthenticationStrategy  string `conf:"authenticationStrategy"`
	AuthenticationWhitelist string `conf:"authenticationWhitelist"` // codes of requests, or names of gRPC's, separated by commas
	// RequireBinding rejects superusers' requests with a plain signature, which can be replayed as other
	// requests. Java does not have this setting, and its nodes and tools cannot bind signatures.
	RequireBinding bool `conf:"authenticationRequireBinding"`

	Authorization          bool   `conf:"authorizationEnabled"` // requests need rights
	AuthorizationProvider  string `conf:"authorizationProvider"`
	AuthorizationMetadata  string `conf:"authorizationMetadataProvider"`
	AuthorizationStrategy  string `conf:"authorizationStrategy"`
	AuthorizationWhitelist string `conf:"authorizationWhitelist"`

	InitUser string `conf:"initAuthenticationUser"` // JSON with username and password of a superuser that is created at the start
	Migrate  bool   `conf:"migrateAuthFromV1Enabled"`

	NodeSettings
}

// Check returns an error for the first setting with which no node can start.
func (s *Settings) Check() error {
	const java = "org.apache.rocketmq."
	for _, class := range []struct {
		key, value string
		known      []string
	}{
		{"authenticationProvider", s.AuthenticationProvider, []string{"auth.authentication.provider.DefaultAuthenticationProvider"}},
		{"authenticationMetadataProvider", s.AuthenticationMetadata,
			[]string{
				"auth.authentication.provider.LocalAuthenticationMetadataProvider", "proxy.auth.ProxyAuthenticationMetadataProvider",
			}},
		{"authenticationStrategy", s.AuthenticationStrategy,
			[]string{
				"auth.authentication.strategy.StatelessAuthenticationStrategy", "auth.authentication.strategy.StatefulAuthenticationStrategy",
			}},
		{"authorizationProvider", s.AuthorizationProvider, []string{"auth.authorization.provider.DefaultAuthorizationProvider"}},
		{"authorizationMetadataProvider", s.AuthorizationMetadata,
			[]string{"auth.authorization.provider.LocalAuthorizationMetadataProvider", "proxy.auth.ProxyAuthorizationMetadataProvider"}},
		{"authorizationStrategy", s.AuthorizationStrategy,
			[]string{
				"auth.authorization.strategy.StatelessAuthorizationStrategy", "auth.authorization.strategy.StatefulAuthorizationStrategy",
			}},
	} {
		name, known := strings.CutPrefix(class.value, java)
		if class.value != "" && !(known && slices.Contains(class.known, name)) {
			return fmt.Errorf("%s is %s, want %s%s or nothing: custom Java classes are not supported",
				class.key, class.value, java, strings.Join(class.known, " or "+java))
		}
	}

	if s.RequireBinding && !s.Authentication {
		return errors.New("authenticationRequireBinding is true, but has no effect without authenticationEnabled=true")
	}
	if _, err := s.initUser(); err != nil {
		return err
	}

	_, err := s.Credentials()
	return err
}

// initUser returns the user in InitUser, or nil if that is empty.
func (s *Settings) initUser() (*protocol.UserInfo, error) {
	if s.InitUser == "" {
		return nil, nil
	}

	var info protocol.UserInfo
	err := protocol.Unmarshal([]byte(s.InitUser), &info)
	if err != nil || protocol.IsBlank(info.Username) || protocol.IsBlank(info.Password) {
		return nil, fmt.Errorf(`initAuthenticationUser cannot be used, want {"username":"…","password":"…"}`)
	}

	info.UserType = superType
	return &info, nil
}

func parseWhitelist(text string) map[string]bool {
	all := map[string]bool{}
	for _, name := range protocol.SplitList(text, ",") {
		all[name] = true
	}
	return all
}

// CreateInitial creates the users that the settings name, if they do not exist yet.
func (u *Users) CreateInitial(s *Settings, home string) error {
	first, err := s.initUser()
	if err != nil {
		return err
	}
	if inner, _ := s.Credentials(); inner != nil { // validated by Check
		err = u.createIfMissing(protocol.UserInfo{Username: inner.AccessKey, Password: inner.SecretKey, UserType: superType})
	}
	if first != nil && err == nil {
		err = u.createIfMissing(*first)
	}
	if s.Migrate && err == nil {
		err = u.migrate(home)
	}

	return err
}

func (u *Users) createIfMissing(info protocol.UserInfo) error {
	if u.Find(info.Username) != nil {
		return nil
	}
	return u.Create(info)
}
