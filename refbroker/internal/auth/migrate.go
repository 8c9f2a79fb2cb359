package auth

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"

	"rmqbench/refbroker/protocol"
)

// v1Account is a user of ACL 1.0, in conf/plain_acl.yml or a file in conf/acl. Rights are PUB, SUB, PUB|SUB or
// DENY.
type v1Account struct {
	AccessKey        verbatim `yaml:"accessKey"`
	SecretKey        verbatim `yaml:"secretKey"`
	Admin            bool     `yaml:"admin"`
	DefaultTopicPerm string   `yaml:"defaultTopicPerm"`
	DefaultGroupPerm string   `yaml:"defaultGroupPerm"`
	TopicPerms       []string `yaml:"topicPerms"` // topic=rights
	GroupPerms       []string `yaml:"groupPerms"`
}

// verbatim is a string that may look like a number, such as the password 01234567, which must keep its leading
// zero.
type verbatim string

// UnmarshalYAML reads a value as it is written.
func (v *verbatim) UnmarshalYAML(read func(any) error) error {
	var node ast.Node
	if err := read(&node); err != nil {
		return err
	}
	if t := node.Type(); t == ast.IntegerType || t == ast.FloatType {
		*v = verbatim(node.GetToken().Value)
		return nil
	}

	return read((*string)(v))
}

// migrate creates the users of ACL 1.0 that do not exist yet. home is RocketMQ's installation directory.
func (u *Users) migrate(home string) error {
	if home == "" {
		return errors.New("migrateAuthFromV1Enabled is true: " +
			"set the environment variable ROCKETMQ_HOME to the directory that contains conf/plain_acl.yml")
	}

	var files []string
	err := filepath.WalkDir(filepath.Join(home, "conf", "acl"), func(path string, d fs.DirEntry, err error) error {
		ext := filepath.Ext(path)
		isYAML := ext == ".yml" || ext == ".yaml"
		if err == nil && !d.IsDir() && isYAML {
			files = append(files, path)
		}
		return err
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("migrate users: %w", err)
	}

	for _, path := range append(files, filepath.Join(home, "conf", "plain_acl.yml")) {
		if err := u.migrateFile(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("migrate users of %s: %w", path, err)
		}
	}

	return nil
}

func (u *Users) migrateFile(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}

	var old struct {
		Accounts []v1Account `yaml:"accounts"`
	}
	if err := yaml.Unmarshal(text, &old); err != nil {
		return err
	}

	for i := range old.Accounts {
		a := &old.Accounts[i]
		info := protocol.UserInfo{Username: string(a.AccessKey), Password: string(a.SecretKey)}
		if u.Find(info.Username) != nil {
			continue
		}
		if a.Admin {
			info.UserType = superType
		}
		if err := u.create(info, a.policies()); err != nil {
			return fmt.Errorf("accessKey %q: %w", a.AccessKey, err)
		}
	}

	return nil
}

// policies returns the rights of the account in the form of ACL 2.0.
func (a *v1Account) policies() []protocol.PolicyInfo {
	own := protocol.PolicyInfo{PolicyType: policyCustom}
	others := protocol.PolicyInfo{PolicyType: policyDefault}
	for _, of := range []struct {
		kind  string
		perms []string
		rest  string
	}{{"Topic:", a.TopicPerms, a.DefaultTopicPerm}, {"Group:", a.GroupPerms, a.DefaultGroupPerm}} {
		for _, perm := range of.perms {
			if name, rights, ok := strings.Cut(perm, "="); ok {
				own.Entries = append(own.Entries, v1Entry(of.kind+protocol.Trim(name), rights))
			}
		}
		if !protocol.IsBlank(of.rest) {
			others.Entries = append(others.Entries, v1Entry(of.kind+"*", of.rest))
		}
	}

	return slices.DeleteFunc([]protocol.PolicyInfo{own, others}, func(p protocol.PolicyInfo) bool { return len(p.Entries) == 0 })
}

func v1Entry(resource, rights string) protocol.PolicyEntryInfo {
	e := protocol.PolicyEntryInfo{Resource: resource, Actions: []string{"All"}, Decision: allow}
	switch protocol.Trim(rights) {
	case "DENY":
		e.Decision = deny
	case "PUB":
		e.Actions = []string{"Pub"}
	case "SUB":
		e.Actions = []string{"Sub"}
	case "PUB|SUB", "SUB|PUB":
		e.Actions = []string{"Pub", "Sub"}
	}

	return e
}
