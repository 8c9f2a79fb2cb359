package auth

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/jsonfile"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// Account is a user as it appears in the file and in admin requests.
type Account struct {
	protocol.UserInfo
	Policies []protocol.PolicyInfo `json:"policies,omitempty"`
}

// User is an Account with its secret and rules prepared for checking requests. It is immutable.
type User struct {
	Account
	secret *protocol.Secret
	rules  []rule // see parsePolicies
}

// Types and states of users.
const (
	superType  = "Super"
	normalType = "Normal"
	enabled    = "enable"
	disabled   = "disable"
)

// NewUser prepares an account. Without a type it is a normal user. An account without a password is an error,
// because anybody could sign as that user.
func NewUser(a Account) (*User, error) {
	if a.Password == "" {
		return nil, fmt.Errorf("user %s: the password is missing; brokers reveal it only to superusers", a.Username)
	}
	rules, err := parsePolicies(a.Policies)
	if err != nil {
		return nil, fmt.Errorf("user %s: %w", a.Username, err)
	}
	return &User{a, protocol.NewSecret(a.Password), rules}, nil
}

func (u *User) disabled() bool { return protocol.EqualsIgnoreCase(u.UserStatus, disabled) }

// isActiveSuper reports whether u is an enabled superuser, who may do everything. u may be nil.
func (u *User) isActiveSuper() bool { return u != nil && u.IsSuper() && !u.disabled() }

// IsSuper reports whether u is a superuser.
func (u *User) IsSuper() bool { return protocol.EqualsIgnoreCase(u.UserType, superType) }

// Users are the users of a broker, stored in a file and its .bak, which only their owner may read. There are none
// before Load; after it, Users is safe for concurrent use.
type Users struct {
	Memory budget.Table
	Log    *slog.Logger // for repairs of the file; default slog.Default()

	path    string
	current atomic.Pointer[map[string]*User]
	mu      sync.Mutex // held while they change
}

type usersFile struct {
	Users []Account `json:"users"`
}

// Load reads the users from a file, which need not exist. It is called once, before any change.
func (u *Users) Load(path string) error {
	u.path = path
	var saved usersFile
	err := jsonfile.LoadBytes(vfs.Private, cmp.Or(u.Log, slog.Default()), path, func(text []byte) error {
		saved = usersFile{}
		return json.Unmarshal(text, &saved)
	})
	if err != nil {
		return err
	}

	all := map[string]*User{}
	for _, a := range saved.Users {
		user, bad := NewUser(a)
		err = errors.Join(err, bad)
		if bad == nil {
			all[a.Username] = user
		}
	}
	if err != nil {
		return fmt.Errorf("the users in %s cannot be read: %w; "+
			"fix the file, or remove it and its .bak to start without users", path, err)
	}

	u.current.Store(&all)
	u.Memory.Set(tableSize(all))
	return nil
}

// all returns the users by their names. The map never changes.
func (u *Users) all() map[string]*User {
	if now := u.current.Load(); now != nil {
		return *now
	}
	return nil
}

// Find returns the user with a name, or nil if there is none.
func (u *Users) Find(name string) *User { return u.all()[name] }

// List returns the users whose names contain filter, sorted.
func (u *Users) List(filter string) []*User {
	all := u.all()
	var found []*User
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if strings.Contains(name, filter) {
			found = append(found, all[name])
		}
	}
	return found
}

// change replaces an account by the result of f, which gets nil if there is no such
// account. If f returns nil, the account is removed.
func (u *Users) change(name string, f func(old *Account) (*Account, error)) error {
	u.mu.Lock()
	defer u.mu.Unlock()

	next := maps.Clone(u.all())
	var old *Account
	if user := next[name]; user != nil {
		old = new(user.Account)
	}

	a, err := f(old)
	if err != nil {
		return err
	}

	delete(next, name)

	if a != nil {
		if next[name], err = NewUser(*a); err != nil {
			return err
		}
		if err := u.Memory.Admit(tableSize(next) - tableSize(u.all())); err != nil {
			return reject("%v", err)
		}
	}

	if err := u.save(next); err != nil {
		return fmt.Errorf("save users: %w", err)
	}

	u.current.Store(&next)
	u.Memory.Set(tableSize(next))
	return nil
}

// tableSize estimates the memory of users and their ACLs, in bytes. A save takes three times as much again.
func tableSize(all map[string]*User) int {
	const userCost, entryCost, elementCost = 768, 256, 16
	size := 0
	for _, u := range all {
		size += userCost + len(u.Username) + len(u.Password)
		for _, p := range u.Policies {
			for _, e := range p.Entries {
				size += entryCost + 2*len(e.Resource) + elementCost*len(e.Actions)
				for _, ip := range e.SourceIPs {
					size += 3*elementCost + len(ip)
				}
			}
		}
	}

	return 4 * size
}

// save replaces the file.
func (u *Users) save(all map[string]*User) error {
	var saved usersFile
	for _, name := range slices.Sorted(maps.Keys(all)) {
		saved.Users = append(saved.Users, all[name].Account)
	}

	text, err := json.MarshalIndent(saved, "", "\t")
	if err != nil {
		return err
	}
	return jsonfile.SaveBytes(vfs.Private, u.path, text)
}

// Create creates a user. It fails if the user exists.
func (u *Users) Create(info protocol.UserInfo) error { return u.create(info, nil) }

func (u *Users) create(info protocol.UserInfo, policies []protocol.PolicyInfo) error {
	switch {
	case protocol.IsBlank(info.Username):
		return reject("username can not be blank")
	case protocol.IsBlank(info.Password):
		return reject("password can not be blank")
	}

	return u.change(info.Username, func(old *Account) (*Account, error) {
		if old != nil {
			return nil, reject("The user is existed")
		}
		a := &Account{
			UserInfo: protocol.UserInfo{Username: info.Username, UserType: normalType, UserStatus: enabled},
			Policies: policies,
		}
		return a, a.set(info)
	})
}

// Update changes the fields of a user that are set in info.
func (u *Users) Update(info protocol.UserInfo) error {
	return u.change(info.Username, func(old *Account) (*Account, error) {
		if old == nil {
			return nil, reject("The user is not exist")
		}
		return old, old.set(info)
	})
}

// set copies the fields that are set in info, and rejects unknown types and states. Java's brokers ignore
// those, so a user set to "disabled" instead of "disable" stays enabled.
func (a *Account) set(info protocol.UserInfo) error {
	if !protocol.IsBlank(info.Password) {
		a.Password = info.Password
	}
	return errors.Join(setEnum(&a.UserType, info.UserType, superType, normalType),
		setEnum(&a.UserStatus, info.UserStatus, enabled, disabled))
}

// setEnum sets *word to the known value that equals next, ignoring case. A blank next changes nothing.
func setEnum(word *string, next string, known ...string) error {
	at := indexFold(known, next)
	switch {
	case at >= 0:
		*word = known[at]
	case !protocol.IsBlank(next):
		return reject("%s is not %s or %s", next, known[0], known[1])
	}
	return nil
}

// Delete removes a user with its access control list. It fails if there is no such user.
func (u *Users) Delete(name string) error {
	if protocol.IsBlank(name) {
		return reject("username can not be blank")
	}

	return u.change(name, func(old *Account) (*Account, error) {
		if old == nil {
			return nil, reject("The user is not exist")
		}
		return nil, nil
	})
}

// subjectKey precedes the user's name in the subject of an ACL.
const subjectKey = "User:"

// userOf returns the name of the user in a subject.
func userOf(subject string) (string, error) {
	if len(subject) < len(subjectKey) || !strings.EqualFold(subject[:len(subjectKey)], subjectKey) {
		return "", reject("The subject is null.")
	}
	return subject[len(subjectKey):], nil
}

// Grant adds policies to the ACL of a subject. An entry replaces the one for the same resource.
func (u *Users) Grant(subject string, policies []protocol.PolicyInfo) error {
	name, err := userOf(subject)
	if err != nil {
		return err
	}

	return u.change(name, func(old *Account) (*Account, error) {
		if old == nil {
			return nil, reject("The subject of %s%s is not exist.", subjectKey, name)
		}
		old.Policies, err = mergePolicies(old.Policies, policies)
		return old, err
	})
}

// mergePolicies returns old with the entries of more, in Java's spelling. It changes neither argument.
func mergePolicies(old, more []protocol.PolicyInfo) ([]protocol.PolicyInfo, error) {
	more = slices.DeleteFunc(slices.Clone(more), func(p protocol.PolicyInfo) bool { return len(p.Entries) == 0 })
	if len(more) == 0 {
		return nil, reject("The policies is empty.")
	}

	all := slices.Clone(old)
	for _, p := range more {
		policy := policyCustom
		if err := setEnum(&policy, p.PolicyType, policyCustom, policyDefault); err != nil {
			return nil, err
		}

		own := policyOf(&all, policy)
		own.Entries = slices.Clone(own.Entries)
		for i := range p.Entries {
			entry, err := checkNewEntry(&p.Entries[i])
			if err != nil {
				return nil, err
			}

			if at := entryOf(own, entry.Resource); at >= 0 {
				own.Entries[at] = entry
			} else {
				own.Entries = append(own.Entries, entry)
			}
		}
	}

	return all, nil
}

// checkNewEntry returns an entry of a request in Java's spelling. It rejects an entry that would not mean what it says.
func checkNewEntry(given *protocol.PolicyEntryInfo) (protocol.PolicyEntryInfo, error) {
	r, err := parseEntry(given)
	if err != nil {
		return protocol.PolicyEntryInfo{}, err
	}

	// Java's brokers drop unknown actions, even from a Deny.
	entry := r.normalizeEntry(*given)
	if len(entry.Actions) < len(given.Actions) {
		return entry, reject("%s has an unknown action.", strings.Join(given.Actions, ","))
	}

	// Java's brokers accept these, as a shorter prefix than intended, or as a name that matches nothing.
	hasInnerWildcard := strings.Contains(strings.TrimSuffix(given.Resource, "*"), "*")
	lacksName := r.pattern == literal && r.name == ""
	if hasInnerWildcard || lacksName {
		return entry, reject("%s is not a resource: want a name, or a prefix with one * at its end.", given.Resource)
	}

	return entry, nil
}

// policyOf finds or adds the policy of a type.
func policyOf(all *[]protocol.PolicyInfo, of string) *protocol.PolicyInfo {
	for i := range *all {
		if (*all)[i].PolicyType == of {
			return &(*all)[i]
		}
	}
	*all = append(*all, protocol.PolicyInfo{PolicyType: of})
	return &(*all)[len(*all)-1]
}

func entryOf(p *protocol.PolicyInfo, resource string) int {
	return slices.IndexFunc(p.Entries, func(e protocol.PolicyEntryInfo) bool { return e.Resource == resource })
}

// normalizeEntry returns e, from which r was parsed, in Java's spelling.
func (r *rule) normalizeEntry(e protocol.PolicyEntryInfo) protocol.PolicyEntryInfo {
	e.Resource = r.resource()
	e.Decision = allow
	if r.deny {
		e.Decision = deny
	}

	given := e.Actions
	e.Actions = nil
	for _, name := range given {
		if at := indexFold(actions, name); at >= 0 {
			e.Actions = append(e.Actions, actions[at])
		}
	}

	return e
}

// Revoke removes the ACL of a subject. With a resource, it removes only that entry from a policy, and fails if
// there is none. Without a policy, which is how Java's mqadmin sends it, the effective entry is removed: the custom
// one, else the default one. A malformed resource is rejected, whereas Java's brokers remove the whole ACL.
func (u *Users) Revoke(subject, policy, resource string) error {
	name, err := userOf(subject)
	if err != nil {
		return err
	}

	return u.change(name, func(old *Account) (*Account, error) {
		switch {
		case old == nil:
			return nil, reject("The subject is not exist.")
		case len(old.Policies) == 0:
			return nil, reject("The acl is not exist.")
		}

		if resource == "" {
			old.Policies = nil
			return old, nil
		}

		r, ok := parseResource(resource)
		if !ok {
			return nil, reject("%s is not a resource such as Topic:a", resource)
		}

		old.Policies, err = removeEntry(old.Policies, policy, r.resource())
		return old, err
	})
}

// removeEntry returns a copy of old without the entry for a resource; see Revoke.
func removeEntry(old []protocol.PolicyInfo, policy, resource string) ([]protocol.PolicyInfo, error) {
	all := slices.Clone(old)
	for _, of := range []string{policyCustom, policyDefault} {
		p := policyOf(&all, of)
		if at := entryOf(p, resource); at >= 0 && (protocol.IsBlank(policy) || strings.EqualFold(policy, of)) {
			p.Entries = slices.Delete(slices.Clone(p.Entries), at, at+1)
			return slices.DeleteFunc(all, func(p protocol.PolicyInfo) bool { return len(p.Entries) == 0 }), nil
		}
	}

	return nil, reject("The acl has no entry for %s.", strings.TrimSpace(policy+" "+resource))
}

// ACL returns the access control list of a subject, or nil if it has none.
func (u *Users) ACL(subject string) (*protocol.ACLInfo, error) {
	name, err := userOf(subject)
	if err != nil {
		return nil, err
	}

	user := u.Find(name)
	switch {
	case user == nil:
		return nil, reject("The subject is not exist.")
	case len(user.Policies) == 0:
		return nil, nil
	}

	return &protocol.ACLInfo{Subject: subjectKey + name, Policies: user.Policies}, nil
}

// ACLs returns the ACLs of all subjects that contain subject, each with the entries whose resource contains
// resource.
func (u *Users) ACLs(subject, resource string) []protocol.ACLInfo {
	var all []protocol.ACLInfo
	for _, user := range u.List("") {
		key := subjectKey + user.Username
		if !strings.Contains(key, subject) {
			continue
		}

		list := protocol.ACLInfo{Subject: key}
		for _, p := range user.Policies {
			other := func(e protocol.PolicyEntryInfo) bool { return !strings.Contains(e.Resource, resource) }
			p.Entries = slices.DeleteFunc(slices.Clone(p.Entries), other)
			if len(p.Entries) > 0 {
				list.Policies = append(list.Policies, p)
			}
		}

		if len(list.Policies) > 0 {
			all = append(all, list)
		}
	}

	return all
}
