package auth

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/protocol"
)

func TestUserLimit(t *testing.T) {
	t.Parallel()

	var users Users
	if err := errors.Join(users.Load(filepath.Join(t.TempDir(), "users.json")),
		users.Create(protocol.UserInfo{Username: "a", Password: "p"})); err != nil {
		t.Fatal(err)
	}

	const size = budget.MinLimit
	budget.Settings{MaxRequestMemory: size}.BoundTables(&users.Memory)

	long := strings.Repeat("x", size)
	policies := []protocol.PolicyInfo{
		{Entries: []protocol.PolicyEntryInfo{{Resource: "Topic:" + long[:size/2], Actions: []string{"Pub"}, Decision: allow}}},
	}
	for what, err := range map[string]error{
		"create": users.Create(protocol.UserInfo{Username: "b", Password: long}),
		"update": users.Update(protocol.UserInfo{Username: "a", Password: long}),
		"grant":  users.Grant("User:a", policies),
	} {
		if err == nil || !strings.Contains(err.Error(), budget.ErrTablesFull.Error()) {
			t.Errorf("%s beyond the limit: %.200v", what, err)
		}
	}

	if a := users.Find("a"); users.Find("b") != nil || a.Password != "p" || len(a.Policies) > 0 {
		t.Error("a rejected change took effect")
	}
}
