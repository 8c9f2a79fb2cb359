package auth

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/protocol"
)

// Account is a user in the form of the file and of requests from administrators.
type Account struct {
	protocol.UserInfo
	Policies []protocol.PolicyInfo `json:"policies,omitempty"`
}

// User is a user in the form that checks of requests need. It never changes.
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

// NewUser makes a user from an account. Without a type it is a normal user. An account
// without a password is an error, because anybody could sign as that user.
func NewUser(a Account) (*User, error) {
	if a.Password == "" {
		return nil, fmt.Errorf("user %s: the password is missing; brokers tell it to superusers only", a.Username)
	}
	rules, err := parsePolicies(a.Policies)
	if err != nil {
		return nil, fmt.Errorf("user %s: %w", a.Username, err)
	}
	return &User{a, protocol.NewSecret(a.Password), rules}, nil
}

func (u *User) disabled() bool { return protocol.EqualsIgnoreCase(u.UserStatus, disabled) }

// super reports whether u is an enabled superuser, who may do everything. u may be nil.
func (u *User) super() bool { return u != nil && u.IsSuper() && !u.disabled() }

// IsSuper reports whether u is a superuser.
func (u *User) IsSuper() bool { return protocol.EqualsIgnoreCase(u.UserType, superType) }

// Users are the users of a broker. They are stored in one file, which only its owner may
// read. Before Load there are none.
type Users struct {
	path string
	now  atomic.Pointer[map[string]*User]
	mu   sync.Mutex // held while they change
}

// file is the content of the file.
type file struct {
	Users []Account `json:"users"`
}

// Load reads the users from a file, which need not exist. It is called once, before any change.
func (u *Users) Load(path string) error {
	u.path = path
	text, err := os.ReadFile(path)
	var saved file
	if err == nil {
		err = json.Unmarshal(text, &saved)
	}
	all := map[string]*User{}
	for _, a := range saved.Users {
		user, bad := NewUser(a)
		if err = errors.Join(err, bad); bad == nil {
			all[a.Username] = user
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("the users in %s cannot be read: %w; mend the file, or remove it to start without users", path, err)
	}
	u.now.Store(&all)
	return nil
}

// all returns the users by their names. The map never changes.
func (u *Users) all() map[string]*User {
	if now := u.now.Load(); now != nil {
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
		own := user.Account
		old = &own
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
		if size := tableSize(next); size > maxUserBytes && size > tableSize(u.all()) {
			return refuse("the broker has reached its limit of %d MiB for users and their ACLs; delete unused ones", maxUserBytes>>20)
		}
	}
	if err := u.save(next); err != nil {
		return fmt.Errorf("save users: %w", err)
	}
	u.now.Store(&next)
	return nil
}

// maxUserBytes limits the estimated memory of all accounts: about 15,000 users with 5 ACL entries each.
// It rejects only changes that make the table grow, and a file is always loaded in full.
const maxUserBytes = 32 << 20

// tableSize estimates the memory of users and their ACLs, in bytes.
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
	return size
}

// save replaces the file.
func (u *Users) save(all map[string]*User) error {
	var saved file
	for _, name := range slices.Sorted(maps.Keys(all)) {
		saved.Users = append(saved.Users, all[name].Account)
	}
	text, err := json.MarshalIndent(saved, "", "\t")
	if err != nil {
		return err
	}
	return conf.Replace(u.path, text, 0o600)
}
