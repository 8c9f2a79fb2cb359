//go:build application

// Package application compares the outages of a run with the driver client-java with those of a Java application. An
// ordinary application, testdata/Shop.java, runs beside the run on the same cluster, and its log is compared with the
// run's results. The test knows only what a user knows: the command, the run's directory and the documentation.
package application

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/profiles"
	"rmqbench/profiles/javadist"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/remoting"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

// The files in the directory of a set-up.
const (
	runDir    = "run"
	runOutput = "rmqbench.txt"
	shopLog   = "shop.log"
)

const (
	shopTopic = "shop-orders"

	// roundLength is the period of the faults in testdata/faults.yaml. Each round has a kill and a freeze.
	roundLength = 129 * time.Second
)

// The topologies of the built-in profiles go-controller and go-2m-2s-async.
const (
	oneMaster = `
settings: {allAckInSyncStateSet: true}
nodes:
  - {name: namesrv, role: namesrv}
  - {name: controller, role: controller, replicas: 3}
  - {name: broker-a, role: broker, replicas: 2}
`
	twoMasters = `
nodes:
  - {name: namesrv, role: namesrv}
  - {name: broker-a, role: broker}
  - {name: broker-b, role: broker}
  - {name: broker-a-s, role: broker, settings: {brokerName: broker-a, brokerId: 1, brokerRole: SLAVE}}
  - {name: broker-b-s, role: broker, settings: {brokerName: broker-b, brokerId: 1, brokerRole: SLAVE}}
`
)

// setup is a cluster on which the run and the application meet.
type setup struct {
	name     string
	kind     profiles.Kind
	topology string
	masters  int
}

var setups = []setup{
	{"go-one-master", profiles.Go, oneMaster, 1},
	{"go-two-masters", profiles.Go, twoMasters, 2},
	{"java-one-master", profiles.Java, oneMaster, 1},
	{"java-two-masters", profiles.Java, twoMasters, 2},
}

// startMutex lets one set-up start at a time. Java nodes that all start at once miss their timeouts.
var startMutex sync.Mutex

// measure runs the faults with the application beside them, and leaves the results of both in dir.
func (s setup) measure(t *testing.T, dir string) {
	harness.Must(t, os.MkdirAll(dir, 0o755))
	run, shop := s.start(t, dir)
	fmt.Printf("%s %s has started, in %s\n", time.Now().Format(time.TimeOnly), s.name, dir)

	ended := make(chan error, 1)
	go func() { ended <- run.Wait() }()

	for progress := time.Tick(roundLength); ; {
		select {
		case <-progress:
			fmt.Printf("%s %s: %d faults so far\n", time.Now().Format(time.TimeOnly), s.name, countFaults(t, dir))
		case err := <-ended:
			harness.Must(t, os.WriteFile(filepath.Join(dir, runOutput), []byte(run.Output.String()), 0o600))
			harness.Must(t, harness.Expect(!shop.Exited(), "the application has ended before the run:\n%s", shop.Output))
			shop.Kill()

			// The verdict does not matter here, and a run that has not finished is refused when it is read.
			t.Logf("the run has ended with the error %v", err)
			return
		}
	}
}

// start starts the run, and the application as soon as the run's cluster is up. The run's warm-up gives the slaves the
// time to copy the application's topic.
func (s setup) start(t *testing.T, dir string) (run, shop *harness.Process) {
	startMutex.Lock()
	defer startMutex.Unlock()

	shopCommand := compileShop(t, dir)
	data := t.TempDir()
	run = harness.Start(t, s.runCommand(t, dir, data))
	nameServer := s.awaitMasters(t, run, data)

	create := exec.Command(harness.Program(t, "mqadmin"), "updateTopic", "-n", nameServer, "-c", "DefaultCluster",
		"-t", shopTopic, "-r", "4", "-w", "4")
	if out, err := create.CombinedOutput(); err != nil {
		t.Fatalf("creating the application's topic: %v\n%s", err, out)
	}

	shopCommand.Args = append(shopCommand.Args, nameServer, shopTopic)
	return run, startShop(t, shopCommand, filepath.Join(dir, shopLog))
}

func (s setup) runCommand(t *testing.T, dir, data string) *exec.Cmd {
	profile := fmt.Sprintf("name: %s\nkind: %s%s", s.name, s.kind, s.topology)
	args := []string{
		"run", "testdata/faults.yaml", "--driver", *driverFlag, "--out", filepath.Join(dir, runDir), "--data", data,
		"--set", fmt.Sprint("length=", time.Duration(*roundsFlag)*roundLength),
	}

	if s.kind == profiles.Java {
		options := append(harness.JVMOptions(t), "-XX:-UseG1GC", "-XX:+UseSerialGC", "-XX:-AlwaysPreTouch")
		profile += fmt.Sprintf("java: {version: %s, heap: 512m, options: ['%s']}\n", javadist.DefaultVersion,
			strings.Join(options, "', '"))
		for key, value := range harness.JavaSettings {
			args = append(args, "--set", "broker."+key+"="+value)
		}
	}
	if s.kind == profiles.Java || *driverFlag == javaDriver {
		args = append(args, "--set", "java.warmUp=false") // outages take seconds, which cold code does not change
	}

	path := filepath.Join(dir, "profile.yaml")
	harness.Must(t, os.WriteFile(path, []byte(profile), 0o600))

	// At this rate, the optimizing compiler of the driver's JVM would take more CPU time than it saves.
	cmd := exec.Command(harness.Program(t, "rmqbench"), append(args, "--profile", path)...)
	cmd.Env = append(os.Environ(), "JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1")
	return cmd
}

// awaitMasters waits until all masters of the run's cluster are registered, and returns the address of the name server.
func (s setup) awaitMasters(t *testing.T, run *harness.Process, data string) (nameServer string) {
	client := remoting.NewClient(remoting.ClientOptions{})
	defer client.Close()

	eventually.NoError(t, func() (err error) {
		if run.Exited() {
			t.Fatalf("the run has ended before its cluster was up:\n%s", run.Output)
		}
		if nameServer, err = findNameServer(data); err != nil {
			return err
		}

		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()

		info, err := admin.At(client, nameServer).ClusterInfo(ctx)
		if err != nil {
			return err
		}

		masters := 0
		for _, broker := range info.BrokerAddrTable {
			if broker.BrokerAddrs[0] != "" {
				masters++
			}
		}
		return harness.Expect(masters == s.masters, "%d of %d masters are registered", masters, s.masters)
	})

	return nameServer
}

var listenPortLine = regexp.MustCompile(`listenPort=(\d+)\n`)

// findNameServer reads the address of the name server from its configuration file, which is below the run's --data.
func findNameServer(data string) (string, error) {
	files, _ := filepath.Glob(filepath.Join(data, "*", "namesrv.conf"))
	if len(files) == 0 {
		return "", fmt.Errorf("%s has no namesrv.conf", data)
	}

	text, err := os.ReadFile(files[0])
	if err != nil {
		return "", err
	}
	if port := listenPortLine.FindSubmatch(text); port != nil {
		return "127.0.0.1:" + string(port[1]), nil
	}
	return "", fmt.Errorf("%s has no listenPort", files[0])
}

// serverJar matches the jars of the distribution that no application has. They would replace the client's log configuration.
var serverJar = regexp.MustCompile(`/rocketmq-(broker|container|controller|namesrv|proxy|tiered-store|tools)-[^/]*$`)

// compileShop compiles the application into dir, and returns its command without the arguments. It does not use harness.Java,
// whose options change the client's timeouts.
func compileShop(t *testing.T, dir string) *exec.Cmd {
	java, err := javadist.Find(t.Context())
	harness.Must(t, err)

	jars, _ := filepath.Glob(filepath.Join(java.Home, "lib", "*.jar"))
	classpath := strings.Join(slices.DeleteFunc(jars, serverJar.MatchString), ":")

	javac := exec.Command(java.Java, "-XX:TieredStopAtLevel=1", "-m", "jdk.compiler/com.sun.tools.javac.Main", "-proc:none",
		"-cp", classpath, "-d", dir, "testdata/Shop.java")
	if out, err := javac.CombinedOutput(); err != nil {
		t.Fatalf("compiling the application: %v\n%s", err, out)
	}

	return exec.Command(java.Java, "-Xmx256m", "-XX:TieredStopAtLevel=1", "-Duser.home="+dir, "-cp", dir+":"+classpath, "Shop")
}

// startShop starts the application, and waits until it has received an order.
func startShop(t *testing.T, cmd *exec.Cmd, logPath string) *harness.Process {
	log, err := os.Create(logPath)
	harness.Must(t, err)
	t.Cleanup(func() { harness.Must(t, log.Close()) })

	cmd.Stdout = log
	shop := harness.Start(t, cmd)
	eventually.NoError(t, func() error {
		if shop.Exited() {
			t.Fatalf("the application has ended:\n%s", shop.Output)
		}

		text, err := os.ReadFile(logPath)
		return harness.Expect(strings.Contains(string(text), received), "the application has received nothing (%v)", err)
	})

	return shop
}

// countFaults returns how many faults the run in progress has injected.
func countFaults(t *testing.T, dir string) (faults int) {
	record, err := results.Open(filepath.Join(dir, runDir))
	harness.Must(t, err)

	for _, point := range record.Points {
		for _, event := range point.Events {
			if event.Kind == results.LiveFault {
				faults++
			}
		}
	}

	return faults
}
