package profiles

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Time limits for a Java node. A start takes 2 to 4 s of processor time. That can be
// minutes if the machine is busy, or starts many nodes at once. A shutdown waits for
// thread pools.
const (
	javaReady = 5 * time.Minute
	javaGrace = 20 * time.Second
)

// javaRunner starts nodes of Apache RocketMQ.
type javaRunner struct {
	peer  *Peer
	java  JavaSettings
	nodes []NodeSpec
	procs int // number of processors that each Java machine uses; 0: all

	schema javaSchema // nil if the jars cannot be read
}

func newJavaRunner(ctx context.Context, p *Profile, opt Options) (*javaRunner, error) {
	peer, err := resolvePeer(ctx, p.Java.Version, opt.Notice)
	if err == nil {
		err = peer.canRun(p)
	}
	if err != nil {
		return nil, err
	}
	opt.Notice("starting Java nodes, which takes a few seconds")
	r := &javaRunner{peer: peer, java: p.Java, procs: p.MaxProcs}
	r.schema, _ = peer.readSchema() // CheckSettings reports the error
	for i := range p.Nodes {
		if p.kindOf(&p.Nodes[i]) == Java {
			r.nodes = append(r.nodes, p.Nodes[i])
		}
	}
	return r, nil
}

// Prepare finds what the nodes need in addition to this program: Java, and the jars of
// Apache RocketMQ, which it downloads if necessary. Start does the same. Call Prepare
// first to learn early if something is missing.
func (p *Profile) Prepare(ctx context.Context, notice func(string)) error {
	if !p.runs(Java) {
		return nil
	}
	peer, err := resolvePeer(ctx, p.Java.Version, notice)
	if err != nil {
		return err
	}
	return peer.canRun(p)
}

// mains are the classes that the shipped scripts start.
var mains = map[string]string{
	RoleNameServer: "org.apache.rocketmq.namesrv.NamesrvStartup",
	RoleBroker:     "org.apache.rocketmq.broker.BrokerStartup",
	RoleController: "org.apache.rocketmq.controller.ControllerStartup",
}

func (r *javaRunner) argv(spec *NodeSpec, at place) (argv, env []string) {
	heap := r.heap(spec)
	argv = append(argv, r.peer.Java, "-Duser.home="+at.home, "-Xms"+heap, "-Xmx"+heap, "-XX:+UseG1GC")
	if r.procs > 0 {
		argv = append(argv, "-XX:ActiveProcessorCount="+strconv.Itoa(r.procs))
	}
	argv = append(argv, r.java.Options...)
	argv = append(argv, r.peer.ModuleFlags()...)
	argv = append(argv, "-cp", r.peer.Classpath, mains[spec.Role])
	if spec.Role == RoleBroker {
		argv = append(argv, "-n", at.namesrv)
	}
	return append(argv, "-c", at.conf), []string{"ROCKETMQ_HOME=" + r.peer.Home}
}

// uses reports whether nodes of a role use a key. Older versions lack some that Start sets,
// such as bindAddress.
func (r *javaRunner) uses(role, key string) bool {
	_, known := r.schema[role][key]
	return known || len(r.schema[role]) == 0
}

// heap returns the heap size of a node, which is fixed.
func (r *javaRunner) heap(spec *NodeSpec) string {
	if spec.Heap != "" {
		return spec.Heap
	}
	return r.java.Heap
}

func (r *javaRunner) version() string { return r.peer.Version }

func (r *javaRunner) settings() map[string]string {
	all := map[string]string{
		"java.machine":  r.peer.Machine,
		"java.rocketmq": r.peer.Version,
		"java.warmUp":   "none",
	}
	for i := range r.nodes {
		all[r.nodes[i].Name+".heap"] = r.heap(&r.nodes[i])
	}
	if r.procs > 0 {
		all["maxProcs"] = strconv.Itoa(r.procs)
	}
	if len(r.java.Options) > 0 {
		all["java.options"] = strings.Join(r.java.Options, " ")
	}
	return all
}

func (r *javaRunner) bounds() (ready, grace time.Duration) { return javaReady, javaGrace }

// Admin runs mqadmin with arguments ("clusterList", "-n", address, …) and returns what
// it printed on standard output and standard error. That takes one to two seconds.
// mqadmin exits with 0 even if a command failed, so check the output.
func (p *Peer) Admin(ctx context.Context, args ...string) (string, error) {
	return p.Run(ctx, "org.apache.rocketmq.tools.command.MQAdminStartup", args...)
}

// Run runs the main method of a class on the peer's class path, and returns its output.
func (p *Peer) Run(ctx context.Context, class string, args ...string) (string, error) {
	argv := append(p.ModuleFlags(), "-cp", p.Classpath, class)
	out, err := runTool(ctx, p.Java, append(argv, args...), "ROCKETMQ_HOME="+p.Home)
	if err != nil {
		return out, fmt.Errorf("running %s: %w", class, err)
	}
	return out, nil
}
