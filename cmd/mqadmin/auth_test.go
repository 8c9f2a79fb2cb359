package main

import (
	"bytes"
	"maps"
	"slices"
	"sync"
	"testing"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// TestUsers runs the user and ACL commands against two fake brokers.
func TestUsers(t *testing.T) {
	t.Parallel()

	places := []string{"FIRST", fakeAuthBroker(t), "SECOND", fakeAuthBroker(t)}
	transcript(t, "127.0.0.1:1", places, []step{
		{"createUser -b FIRST -u ann -p secret -t Super", 0, exactly("create user to FIRST success.\n")},
		{"createUser -b FIRST -u bob -p hidden", 0, exactly("create user to FIRST success.\n")},
		{"updateUser -b FIRST -u ann", 2, `give -p or -t or -s`},
		{"updateUser -b FIRST -u ann -s disabled", 2, `-s disabled: want enable, disable`},
		{"createUser -b FIRST -u eve -p secret -t Root", 2, `-t Root: want Super, Normal`},
		{"getUser -b FIRST -u ann", 0,
			`^#UserName {9}#Password {15}#UserType {15}#UserStatus {11}\nann {15}secret {18}Super {19}null {18}\n$`},
		{"getUser -b FIRST -u eve", 0, `^$`},
		{"copyUser -f FIRST -t SECOND -u bob,eve", 1,
			exactly("copy user of bob from FIRST to SECOND success.\nmqadmin: FIRST has no user eve\n")},
		{"listUser -b SECOND", 0, `^#UserName .*\nbob {15}hidden {18}null {20}null {18}\n$`},
		{"copyUser -f FIRST -t SECOND", 0, `^copy user of ann .*\ncopy user of bob .*\n$`},
		{"updateUser -b SECOND -u bob -s disable", 0, exactly("update user to SECOND success.\n")},
		{"copyUser -f SECOND -t FIRST -u bob", 1, exactly("mqadmin: SECOND shows the password of bob to superusers only\n")},
		{"deleteUser -b SECOND -u ann", 0, exactly("delete user to SECOND success.\n")},
		{"listUser -b SECOND", 0, `^#UserName .*\nbob {15}null {20}null {20}disable {15}\n$`},

		{"createAcl -b FIRST -s User:bob -r Topic:a,Group:b* -a Pub,Sub -d Allow -i 10.0.0.0/8", 0,
			exactly("create acl to FIRST success.\n")},
		{"getAcl -b FIRST -s User:bob", 0, `^#Subject {10}#PolicyType  #Resource {15}#Actions {14}#SourceIp {17}#Decision \n` +
			`User:bob {10}null {8}Topic:a {17}\[Pub, Sub\] {12}\[10\.0\.0\.0/8\] {14}Allow {5}\nUser:bob +null +Group:b\* .*\n$`},
		{"createAcl -b FIRST -s User:bob -r Topic:a -a Pub,Read -d Deny", 2, `-a Read: want Pub, Sub, `},
		{"copyAcl -f FIRST -t SECOND -s User:eve", 1, exactly("mqadmin: FIRST has no access control list of User:eve\n")},
		{"copyAcl -f FIRST -t SECOND", 0, exactly("copy acl of User:bob from FIRST to SECOND success.\n")},
		{"updateAcl -b SECOND -s User:bob -r * -a All -d Deny", 0, exactly("update acl to SECOND success.\n")},
		{"listAcl -b SECOND", 0, `^#Subject .*\nUser:bob {10}null {8}\* {23}\[All\] {17}null {22}Deny {6}\n$`},
		{"deleteAcl -b SECOND -s User:bob -r Topic:a,bob", 2, `-r Topic:a,bob: want Topic:NAME`},
		{"deleteAcl -b SECOND -s User:bob -r ,", 2, `want Topic:NAME`},
		// The fake has deleted everything.
		{"deleteAcl -b FIRST -s User:bob -r Topic:a,group:b*", 1,
			`^delete acl to FIRST success.\nmqadmin: FIRST has no entry for group:b\* `},
		{"deleteAcl -b SECOND -s User:bob", 0, exactly("delete acl to SECOND success.\n")},
		{"getAcl -b SECOND -s User:bob", 0, `^$`},

		{"updateAclConfig -b FIRST -a key -s secret -t a=DENY,b=SUB", 0,
			exactly("create or update plain access config to FIRST success.\n" +
				"PlainAccessConfig{accessKey='key', whiteRemoteAddress='null', admin=false, defaultTopicPerm='null', " +
				"defaultGroupPerm='null', topicPerms=[a=DENY, b=SUB], groupPerms=null}")},
		{"deleteAccessConfig -b FIRST -a key", 0,
			exactly("delete plain access config account from FIRST success.\naccount's accessKey is:key")},
		{"updateGlobalWhiteAddr -b FIRST -g 10.10.103.*", 0, exactly("update global white remote addresses to FIRST success.\n")},
	})
}

// fakeAuthBroker starts a fake broker that stores users and access control lists without validating them, and returns
// its address.
func fakeAuthBroker(t *testing.T) string {
	t.Helper()

	s := remoting.NewServer(remoting.ServerOptions{})
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})

	var mu sync.Mutex
	for _, kind := range []struct {
		key                             string
		create, update, drop, get, list protocol.RequestCode
	}{
		{"username", protocol.CodeAuthCreateUser, protocol.CodeAuthUpdateUser, protocol.CodeAuthDeleteUser,
			protocol.CodeAuthGetUser, protocol.CodeAuthListUser},
		{"subject", protocol.CodeAuthCreateACL, protocol.CodeAuthUpdateACL, protocol.CodeAuthDeleteACL,
			protocol.CodeAuthGetACL, protocol.CodeAuthListACL},
	} {
		kept := map[string][]byte{}
		handle := func(code protocol.RequestCode, result func(key string, body []byte) []byte) {
			s.Handle(code, func(r *remoting.Request) {
				mu.Lock()
				defer mu.Unlock()
				key, _ := r.Fields.Get(kind.key)
				resp := r.Response()
				resp.Body = result(key, r.Body)
				r.Reply(resp)
			})
		}

		put := func(key string, body []byte) []byte {
			kept[key] = bytes.Clone(body)
			return nil
		}

		handle(kind.create, put)
		handle(kind.update, put)

		handle(kind.drop, func(key string, _ []byte) []byte {
			delete(kept, key)
			return nil
		})

		handle(kind.get, func(key string, _ []byte) []byte { return kept[key] })
		handle(kind.list, func(string, []byte) []byte {
			var all [][]byte
			for _, key := range slices.Sorted(maps.Keys(kept)) {
				all = append(all, kept[key])
			}
			return slices.Concat([]byte("["), bytes.Join(all, []byte(",")), []byte("]"))
		})
	}

	for _, code := range []protocol.RequestCode{
		protocol.CodeUpdateAndCreateACLConfig, protocol.CodeDeleteACLConfig, protocol.CodeUpdateGlobalWhiteAddrsConfig,
	} {
		s.Handle(code, func(r *remoting.Request) { r.Reply(r.Response()) })
	}

	addr, err := s.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return addr.String()
}
