package rocketmq

import (
	"context"
	"maps"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/profiles/javadist"
	"rmqbench/profiles/target"
)

const (
	// A Go node is ready within milliseconds, unless it has a store to recover.
	goReadyTimeout = 30 * time.Second
	goStopTimeout  = 10 * time.Second

	// A Java node takes 2 to 4 s of CPU time to start, which can be minutes on a busy machine. Its
	// shutdown waits for thread pools.
	javaReadyTimeout = 5 * time.Minute
	javaStopTimeout  = 20 * time.Second

	readyLine = "boot success"
)

type launcher struct {
	*adapter
	java   *javadist.Distribution // nil without Java nodes
	schema javadist.Schema        // nil if the jars cannot be read
}

func (a *adapter) Install(ctx context.Context) error {
	_, err := a.findJava(ctx)
	return err
}

// findJava returns nil if the profile has no Java nodes.
func (a *adapter) findJava(ctx context.Context) (*javadist.Distribution, error) {
	if !a.spec.Runs(target.Java) {
		return nil, nil
	}
	if err := a.checkVersion(); err != nil {
		return nil, err
	}

	java, err := javadist.FindVersion(ctx, a.spec.Java.Version, a.opt.Notice)
	for _, n := range a.spec.Nodes {
		if err == nil && a.spec.KindOf(&n) == target.Java && java.For(n.Program()) != java.For(n.Role) {
			return nil, target.UsageError(i18n.Errorf("%s would not run version %s, because Maven's repository lacks its proxy: "+
				"use a proxy in cluster mode (java-proxy), or set ROCKETMQ_HOME", n.Name, java.Version))
		}
	}

	return java, err
}

func (a *adapter) Launcher(ctx context.Context) (target.Launcher, error) {
	for key := range a.opt.Overrides {
		if err := a.checkOverride(key); err != nil {
			return nil, target.UsageError(i18n.Errorf("%s: %w", "broker."+key, err))
		}
	}

	if a.spec.Runs(target.Go) && len(a.opt.Command) == 0 {
		return nil, i18n.Errorf("profile %s has Go nodes, but Options.Command is empty: "+
			"set it to the command that starts them, such as `rmqbench node`", a.spec.Name)
	}

	java, err := a.findJava(ctx)
	if err != nil {
		return nil, err
	}

	l := &launcher{adapter: a, java: java}
	if java != nil {
		a.opt.Notice(i18n.Sprintf("starting Java nodes, which takes a few seconds"))
		l.schema, _ = java.ReadSchema() // CheckSettings reports the error
	}
	return l, nil
}

func (l *launcher) Settings() map[string]string {
	all := map[string]string{}
	if l.spec.MaxProcs > 0 {
		all["maxProcs"] = strconv.Itoa(l.spec.MaxProcs)
	}
	if l.java != nil {
		maps.Copy(all, l.java.Settings(l.spec))
		all["java.rocketmq"] = l.java.Version
	}

	return all
}

// PortOffsets returns the ports of a node, relative to its main port. A broker also listens two
// below it (the VIP channel) and one above it (replication).
func PortOffsets(role string) []int {
	if role == target.RoleBroker {
		return []int{-2, 0, 1}
	}
	return []int{0}
}

func (l *launcher) PortOffsets(node int) []int {
	n := &l.spec.Nodes[node]
	offsets := PortOffsets(n.Role)
	if n.IsProxy() {
		offsets = slices.Compact(append(offsets, proxyPortOffset(n), proxyPortOffset(n)+1))
	}
	return offsets
}

func (l *launcher) FixedPort(node int) (int, error) {
	key := "listenPort"
	settings := l.userSettings(node)
	if l.spec.Nodes[node].Role == target.RoleProxy {
		key = "remotingListenPort"
		settings = l.userProxySettings(node)
	}

	text, given := settings[key]
	if !given {
		return 0, nil
	}

	port, err := strconv.Atoi(text)
	if err != nil || port < 3 || port > 65534 {
		return 0, target.UsageError(i18n.Errorf("%s: %s %q is not a port number", l.spec.Nodes[node].Name, key, text))
	}
	return port, nil
}

// StartOrder returns name servers, controllers, the first master of each group, the other
// replicas, and proxies. A node that starts before those it registers with may stay unknown for 30 s.
// All members of a DLedger group start with the masters, because only a majority of them elects one.
func (l *launcher) StartOrder() [][]int {
	nodes := l.spec.Nodes
	brokers := l.spec.WithRole(target.RoleBroker)
	first := map[string]int{} // by broker name: its first master or, without any, its first node
	for _, i := range brokers {
		chosen, isChosen := first[nodes[i].Group()]
		if !isChosen || (isSlave(nodes[chosen].Settings) && !isSlave(nodes[i].Settings)) {
			first[nodes[i].Group()] = i
		}
	}

	masters := slices.DeleteFunc(slices.Clone(brokers), func(i int) bool {
		return first[nodes[i].Group()] != i && !l.spec.UsesDLedger(&nodes[i])
	})

	others := slices.DeleteFunc(brokers, func(i int) bool { return slices.Contains(masters, i) })
	with := l.spec.WithRole
	return [][]int{with(target.RoleNameServer), with(target.RoleController), masters, others, with(target.RoleProxy)}
}

func (l *launcher) Configure(node int, all []target.Placement) target.Launch {
	n := &l.spec.Nodes[node]
	at := all[node]
	settings := l.nodeConfig(node, all)
	var launch target.Launch
	if l.spec.KindOf(n) == target.Java {
		launch = l.javaLaunch(n, at.Dir)
		// Older versions lack some managed keys, such as bindAddress, and the user's own file may have unknown keys. The
		// node would report them as in force.
		maps.DeleteFunc(settings, func(key, _ string) bool {
			_, known := l.schema[n.Role][key]
			return !known && len(l.schema[n.Role]) > 0 && (slices.Contains(managedKeys, key) || n.ConfLines[key] > 0)
		})
	} else {
		launch = l.goLaunch(n, at.Dir)
	}

	launch.Files = map[string][]byte{}
	if accounts := l.aclFileContent(settings); accounts != nil && n.Role == target.RoleBroker {
		launch.Files[filepath.Join(at.Dir, aclFile)] = accounts
		if l.spec.KindOf(n) == target.Java { // it reads the accounts below the variable, and all else below the setting
			launch.Env = []string{"ROCKETMQ_HOME=" + at.Dir}
			settings["rocketmqHome"] = l.java.Home
		}
	}

	if n.Role == target.RoleBroker {
		launch.Argv = append(launch.Argv, "-n", l.joinAddresses(target.RoleNameServer, all))
		launch.CommitLog = "store/commitlog"
		if l.spec.UsesDLedger(n) {
			launch.CommitLog = "store/dledger-*/data"
		}
	}

	launch.Settings = settings
	launch.Files[at.ConfigFile] = formatProperties(settings)
	launch.ReadyLine = readyLine

	if n.IsProxy() {
		l.addProxy(&launch, node, all)
	} else {
		launch.Argv = append(launch.Argv, "-c", at.ConfigFile)
	}

	if at.PprofPort != 0 && l.spec.KindOf(n) == target.Go { // a rolling restart may have changed the kind
		launch.Argv = append(launch.Argv, "--pprof", strconv.Itoa(at.PprofPort))
	}
	return launch
}

func (l *launcher) goLaunch(n *target.NodeSpec, dir string) target.Launch {
	launch := target.Launch{
		Argv:         append(slices.Clone(l.opt.Command), n.Program()),
		Env:          []string{"HOME=" + dir, "ROCKETMQ_HOME=" + dir},
		Version:      faults.Refbroker,
		ReadyTimeout: goReadyTimeout,
		StopTimeout:  goStopTimeout,
	}
	if l.spec.MaxProcs > 0 {
		launch.Env = append(launch.Env, "GOMAXPROCS="+strconv.Itoa(l.spec.MaxProcs))
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		launch.Version += " " + info.Main.Version
	}

	return launch
}

func (l *launcher) javaLaunch(n *target.NodeSpec, dir string) target.Launch {
	java := l.java.For(n.Program())
	argv := append(java.Command(l.spec, n, dir, append(java.Flags(n.Program()), java.ModuleFlags()...)...),
		javadist.MainClass(n.Program()))
	return target.Launch{
		Argv:         argv,
		Env:          []string{"ROCKETMQ_HOME=" + java.Home},
		OwnLogs:      "logs/rocketmqlogs/*.log",
		GCLogs:       "rmq_srv_gc_*",
		Version:      java.Version,
		ReadyTimeout: javaReadyTimeout,
		StopTimeout:  javaStopTimeout,
	}
}
