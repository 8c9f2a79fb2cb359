//go:build java

package refbroker_test

// userTwins are about users, and what they may do.
func userTwins(w *twins) {
	w.t.Helper()
	w.run("createUser -c DefaultCluster -u root -p 1 -t Super")

	w.same([]twin{
		{line: "createUser -b MASTER -u twin -p 1", before: "deleteUser -b MASTER -u twin"},
		{line: "updateUser -b MASTER -u twin -t super"},
		{line: "updateUser -c DefaultCluster -u root -s disable", sorted: true},
		{line: "createAcl -b MASTER -s User:twin -r Topic:A,Group:B* -a Sub,Pub -d Allow -i 10.0.0.1,10.1.0.0/16"},
		{line: "updateAcl -b MASTER -s User:twin -r Topic:A -a all -d deny"},
		{line: "getUser -b MASTER -u twin"},
		{line: "getUser -c DefaultCluster -u root"},
		{line: "getUser -b MASTER -u nobody"},
		{line: "listUser -b MASTER"},
		{line: "listUser -b MASTER -f tw"},
		{line: "getAcl -b MASTER -s User:twin"},
		{line: "getAcl -b MASTER -s User:root"},
		{line: "listAcl -b MASTER"},
		{line: "listAcl -b MASTER -s twin -r Group"},
		{line: "copyUser -f MASTER -t OTHER"},
		{line: "copyUser -f MASTER -t OTHER -u twin"},
		{line: "copyAcl -f MASTER -t OTHER"},
		{line: "deleteAcl -b MASTER -s User:twin -r Topic:A", before: "createAcl -b MASTER -s User:twin -r Topic:A -a All -d Deny"},
		{line: "deleteUser -b MASTER -u twin", before: "createUser -b MASTER -u twin -p 1"},
	})
}
