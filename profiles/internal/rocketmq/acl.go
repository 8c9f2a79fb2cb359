package rocketmq

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/strictyaml"
	"rmqbench/profiles/target"
)

const (
	// aclFile has the accounts of ACL 1.0, below ROCKETMQ_HOME.
	aclFile = "conf/plain_acl.yml"
	// minACLKey is the length of the shortest access key or secret key with which a broker starts.
	minACLKey = 7
)

// The keys of aclFile and of its accounts (Java: PlainAccessData, PlainAccessConfig).
var (
	aclKeys     = []string{"accounts", "globalWhiteRemoteAddresses", "dataVersion"}
	accountKeys = []string{
		"accessKey", "secretKey", "whiteRemoteAddress", "admin", "defaultTopicPerm", "defaultGroupPerm", "topicPerms", "groupPerms",
	}
)

// anyBroker reports whether a boolean setting is true for at least one broker.
func (a *adapter) anyBroker(key string) bool {
	return slices.ContainsFunc(a.spec.WithRole(target.RoleBroker), func(i int) bool { return isTrue(a.userSettings(i), key) })
}

// readACL reads and checks the user's own aclFile, if the profile names one.
func (a *adapter) readACL() []error {
	if a.spec.ACL == "" {
		return nil
	}
	if !a.anyBroker("aclEnable") && !a.anyBroker("migrateAuthFromV1Enabled") {
		return []error{i18n.Errorf("acl: no broker would read it: add aclEnable: true to the settings")}
	}

	text, err := readUserFile(a.spec.ACL)
	if err != nil {
		return []error{i18n.Errorf("acl: %w", err)}
	}
	a.spec.ACLText = bytes.TrimPrefix(text, []byte(byteOrderMark)) // YAML allows it, unlike a properties file

	r := &strictyaml.Reader{Noun: i18n.Sprintf("ACL file"), Minimum: i18n.Sprintf("accounts"), Scripts: true}
	if root := r.ParseFile(a.spec.ACL, a.spec.ACLText); root != nil {
		checkACL(r, root)
	}

	if errs := r.Errors(); errs != nil {
		return errs.Unwrap()
	}
	return nil
}

// checkACL reports to r what would keep a broker from starting with an aclFile.
func checkACL(r *strictyaml.Reader, root *strictyaml.Node) {
	checkACLKeys(r, root, aclKeys)
	accounts := root.Get("accounts")
	if accounts == nil {
		return
	}

	for _, account := range accounts.Items {
		checkACLKeys(r, account, accountKeys)
		for _, key := range []string{"accessKey", "secretKey"} {
			if value := account.Get(key); value == nil || len(value.Text) < minACLKey {
				r.Report(account.At, "", i18n.Sprintf("an account needs its %s, of at least %d characters", key, minACLKey), i18n.None)
			}
		}
	}
}

func checkACLKeys(r *strictyaml.Reader, n *strictyaml.Node, known []string) {
	for _, e := range n.Entries {
		if !slices.Contains(known, e.Key) {
			r.Report(e.At, "", i18n.Sprintf("unknown key %q; want one of %s", e.Key, strings.Join(known, ", ")), i18n.None)
		}
	}
}

// aclFileContent returns the content of a broker's aclFile: the user's own, or else one in which the run's user is an
// admin. It is nil if the broker needs none.
func (a *adapter) aclFileContent(settings map[string]string) []byte {
	if a.spec.ACLText != nil || !isTrue(settings, "aclEnable") {
		return a.spec.ACLText
	}
	return fmt.Appendf(nil, "accounts:\n  - accessKey: %q\n    secretKey: %q\n    admin: true\n",
		a.spec.Access.AccessKey, a.spec.Access.SecretKey)
}

func (a *adapter) CheckUser() error {
	user := a.spec.Access
	generatesAccounts := a.anyBroker("aclEnable") && a.spec.ACL == ""
	switch {
	case a.anyBroker("aclEnable") && slices.ContainsFunc(a.spec.Nodes, target.NodeSpec.IsProxy):
		return i18n.Errorf("rmqbench does not start proxies with aclEnable: use authenticationEnabled, or a profile without a proxy")
	case user.AccessKey == "" && (generatesAccounts || a.anyBroker("authenticationEnabled")):
		return target.ErrNoUser
	case generatesAccounts && min(len(user.AccessKey), len(user.SecretKey)) < minACLKey:
		return i18n.Errorf("brokers with aclEnable need an accessKey and a secret key of at least %d characters each", minACLKey)
	}

	return nil
}
