package javadist

import (
	"cmp"
	"os"
	"slices"
	"strconv"
	"strings"

	"rmqbench/profiles/target"
)

// Before reports whether a version such as "4.9.7" is older than another. A suffix such as -SNAPSHOT is ignored.
func Before(version, other string) bool {
	return slices.Compare(parseVersion(version), parseVersion(other)) < 0
}

func parseVersion(version string) (all []int) {
	version, _, _ = strings.Cut(version, "-")
	for part := range strings.SplitSeq(version, ".") {
		n, _ := strconv.Atoi(part)
		all = append(all, n)
	}
	return all
}

// Flags returns the JVM options that this version's scripts use with this JDK: bin/runbroker.sh for a broker, and
// bin/runserver.sh for the other roles. The sizes of the heap and of its young generation are left out. The GC
// log goes to the working directory instead of /dev/shm, where it would outlive the node.
func (d *Distribution) Flags(role string) []string {
	const (
		g1 = "-XX:+UseG1GC -XX:G1HeapRegionSize=16m -XX:G1ReservePercent=25 -XX:InitiatingHeapOccupancyPercent=30 " +
			"-XX:SoftRefLRUPolicyMSPerMB=0"
		cms = "-XX:+UseConcMarkSweepGC -XX:+UseCMSCompactAtFullCollection -XX:CMSInitiatingOccupancyFraction=70 " +
			"-XX:+CMSParallelRemarkEnabled -XX:SoftRefLRUPolicyMSPerMB=0 -XX:+CMSClassUnloadingEnabled " +
			"-XX:SurvivorRatio=8 -XX:-UseParNewGC"
		gcLog  = "-Xlog:gc*:file=rmq_srv_gc_%p_%t.log:time,tags:filecount=5,filesize=30M"
		gcLog8 = "-verbose:gc -Xloggc:rmq_srv_gc_%p_%t.log -XX:+PrintGCDetails -XX:+PrintGCDateStamps " +
			"-XX:+UseGCLogFileRotation -XX:NumberOfGCLogFiles=5 -XX:GCLogFileSize=30m"
	)

	isBroker := role == "broker"
	isJava8 := d.Major == 8
	isLenient := !Before(d.Version, "5.3.2")
	var all []string
	for _, f := range []struct {
		used  bool
		flags string
	}{
		{true, "-server"},
		{!isBroker, "-XX:MetaspaceSize=128m -XX:MaxMetaspaceSize=320m"},
		{isBroker || !isJava8, g1},
		{!isBroker && isJava8, cms},
		{!isJava8, gcLog},
		{isJava8, gcLog8},
		{isBroker && isJava8, "-XX:+PrintGCApplicationStoppedTime -XX:+PrintAdaptiveSizePolicy"},
		{true, "-XX:-OmitStackTraceInFastThrow -XX:-UseLargePages"},
		{isBroker, "-XX:+AlwaysPreTouch -XX:MaxDirectMemorySize=15g"},
		{isBroker && (isLenient || d.Major < 19), "-XX:-UseBiasedLocking"}, // the older scripts fail on JDKs that lack it
		{isBroker && isLenient, "-XX:+IgnoreUnrecognizedVMOptions"},
		{isBroker && !d.IsVersion4() && Before(d.Version, "5.1.4"), "-Drocketmq.client.logUseSlf4j=true"},
	} {
		if f.used {
			all = append(all, strings.Fields(f.flags)...)
		}
	}

	return all
}

// Command returns the command line of a node up to its main class. The profile's options follow flags, and so
// override them.
func (d *Distribution) Command(spec *target.Spec, n *target.NodeSpec, dir string, flags ...string) []string {
	heap := cmp.Or(n.Heap, spec.Java.Heap)
	argv := append([]string{d.Java, "-Duser.home=" + dir, "-Xms" + heap, "-Xmx" + heap}, flags...)
	if spec.MaxProcs > 0 {
		argv = append(argv, "-XX:ActiveProcessorCount="+strconv.Itoa(spec.MaxProcs))
	}
	return slices.Concat(argv, spec.Java.Options, []string{"-cp", d.Classpath})
}

// Settings returns how the JVMs of a profile are started, for target.Launcher.Settings.
func (d *Distribution) Settings(spec *target.Spec) map[string]string {
	all := map[string]string{"java.machine": d.JVM, "java.warmUp": "none"}
	for _, n := range spec.Nodes {
		if spec.KindOf(&n) != target.Go {
			all[n.Name+".heap"] = cmp.Or(n.Heap, spec.Java.Heap)
		}
	}

	for _, name := range []string{"JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"} { // not on the command line
		if flags := os.Getenv(name); flags != "" {
			all["java."+name] = flags
		}
	}

	if len(spec.Java.Options) > 0 {
		all["java.options"] = strings.Join(spec.Java.Options, " ")
	}
	return all
}
