package cli

import (
	"errors"
	"fmt"

	"rmqbench/refbroker/internal/broker"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/internal/namesrv"
	"rmqbench/refbroker/internal/proxy"
)

// Schema describes which settings a node accepts, without starting one. It is derived from the nodes'
// configuration structs. A role is the name of a command: "broker", "namesrv" or "controller".
type Schema struct{}

// Keys returns the sorted keys of a role, or nil if there is no such role.
func (Schema) Keys(role string) []string {
	cfg, _ := defaultConfig(role)
	return conf.Keys(cfg)
}

// Choices returns the values of a key that is a boolean or one of some words, and otherwise nil.
func (Schema) Choices(role, key string) []string {
	cfg, _ := defaultConfig(role)
	return conf.Choices(key, cfg)
}

// CheckValue returns an error if a node would ignore value because it cannot parse it.
func (Schema) CheckValue(role, key, value string) error {
	cfg, _ := defaultConfig(role)
	if problems := conf.Apply(&conf.Properties{Entries: []conf.Entry{{Key: key, Value: value}}}, cfg); len(problems) > 0 {
		return errors.New(problems[0].Reason)
	}
	return nil
}

// Effective returns the values that a node uses if its configuration file has settings. They differ from the
// given ones where the node overrides a value. Unknown keys are left out. The error is the one with which the
// node would fail to start.
func (Schema) Effective(role string, settings map[string]string) (map[string]string, error) {
	cfg, check := defaultConfig(role)
	conf.Apply(conf.FromMap("", settings), cfg) // CheckValue reports the problems
	if err := check(); err != nil {
		return nil, err
	}
	return conf.Values(cfg), nil
}

// defaultConfig returns a pointer to the default configuration of a role, and the function that
// validates and normalizes it. An unknown role has no settings, and its check fails.
func defaultConfig(role string) (cfg any, check func() error) {
	switch role {
	case "broker":
		c := broker.DefaultConfig()
		return &c, c.Validate
	case "controller":
		c := controller.DefaultConfig()
		return &c, c.Validate
	case "proxy":
		c := proxy.DefaultConfig()
		return &c, c.Check
	case "namesrv":
		c := namesrv.DefaultConfig()
		return &c, func() error {
			_, err := c.Nodes.Credentials()
			return err
		}
	}

	return &struct{}{}, func() error { return fmt.Errorf("there is no role %q", role) }
}
