# What a developer does here. Only Go is needed, except where a target says that it
# needs Java, which means a JDK and Maven.
GO ?= go

.PHONY: build release test-release test-java-short dist image-dev test test-e2e test-hostile test-combinations test-java test-differential test-differential-short test-other-systems test-browser test-guides test-kubernetes test-diagnosis test-capacity test-application test-service test-service-capacity vet cross portable race race-core lint readability bench bench-page bugs failover compare-java compare-brokers soak sim sim-defects sim-regressions sim-coverage test-sim oracle oracle-defects mutate-judge fuzz-short images clean

build: ## the programs, into bin/
	$(GO) build -o bin/ ./cmd/...

# Every machine builds the archives with this version of Go, which the go command downloads. deploy/Dockerfile has it too.
RELEASE_GO = go1.26.10

# The archives are named after the tag, or else after the commit. Their files get the time of the commit.
release: ## the archives for Linux and macOS, into bin/release; needs Git and GoReleaser
	@command -v goreleaser >/dev/null || { echo "make release needs GoReleaser: see docs/internals/contributing.md"; exit 1; }
	GOTOOLCHAIN=$(RELEASE_GO) GOFLAGS= VERSION=$$(git describe --tags --match 'v*' --always --dirty) \
	  COMMIT_DATE=$$(TZ=UTC git log -1 --format=%cd --date=format-local:%Y-%m-%dT%H:%M:%SZ) \
	  COMMIT_SECONDS=$$(git log -1 --format=%ct) \
	  goreleaser release --snapshot --clean --parallelism 1 --timeout 1h -f deploy/goreleaser.yaml

test-release: release ## the archives, as a user without Go unpacks and runs them; needs Linux on amd64, and qemu-aarch64
	$(GO) test -tags release -count 1 -timeout 60m -v ./test/release

DIST ?= dist
dist: ## the Go programs in the layout of a RocketMQ distribution, into DIST; an existing conf/ is kept
	mkdir -p '$(DIST)/bin'
	$(GO) build -o '$(DIST)/libexec/' ./cmd/refbroker ./cmd/mqadmin
	for name in mqnamesrv mqbroker mqproxy mqcontroller mqadmin mqshutdown; do \
	  install -m 755 refbroker/distribution/launch.sh '$(DIST)/bin/'$$name || exit; \
	done
	test -d '$(DIST)/conf' || cp -R refbroker/distribution/conf '$(DIST)/conf'

image-dev: ## the image refbroker-dev, for the tests of applications; needs Docker
	docker build -f deploy/Dockerfile --target dev -t refbroker-dev .

test: ## the tests of each package
	$(GO) test ./...

# $(call tagged,TAG) has the arguments of go test that select the tests in the files whose build constraint begins with TAG.
files = $(shell grep -rlE --include='*_test.go' '^//go:build .?$(1)' .)
tagged = -vet=off -tags $(1) -run '^($(shell grep -ohE '^func Test[A-Za-z0-9_]+' $(files) | cut -d ' ' -f 2 | paste -sd '|' -))$$' $(sort $(dir $(files)))

# go test cannot tell that the programs have changed, so the suites that run them must not use its cache.
# TestDrill compares two clients' outages to within 100 ms, so it runs alone.
test-e2e: ## the programs and drivers from outside, and the slow tests of the packages
	@$(GO) test -count 1 -p 3 -timeout 20m -skip '^TestDrill$$' $(call tagged,e2e)
	@$(GO) test -count 1 -tags e2e -run '^TestDrill$$' ./test/e2e

# test-e2e runs each harm with only one driver and consumer mode.
test-hostile: ## the verdicts and numbers behind a hostile proxy, for each harm, driver and consumer mode; needs Java; ONLY=discard/wire-grpc selects, RMQBENCH=FILE tests another build
	$(GO) test -tags e2e -count 1 -timeout 120m -run '^TestHostile/$(ONLY)' ./test/hostile -all -rmqbench '$(abspath $(RMQBENCH))'

# test-e2e runs only a sample of the rows.
test-combinations: ## every pair of features, beside an application that must not be harmed; needs Java; ONLY='capacity.*match' selects, SEED=2 chooses other rows, RMQBENCH=FILE tests another build
	$(GO) test -tags e2e -count 1 -timeout 60m -v -run '/$(value ONLY)' ./test/combinations -all -seed $(or $(SEED),1) -rmqbench '$(abspath $(RMQBENCH))'

# Java's clients have fixed timeouts, which expire if more tests run at once.
test-java: ## the interoperability tests with Apache RocketMQ's brokers, clients and tools, and docs/examples; needs Java and Python
	@$(GO) test -count 1 -p 2 -parallel 4 -timeout 40m $(call tagged,java)

# These tests start the most JVMs.
JAVA_LONG = TestExchange(Queues|Pop|PendingDeliveries) TestCompactedExchange TestConfigFiles TestLock TestJavaStaticTopic \
  TestMqadmin(Twins|OnJava) TestVersionsOnJava TestClientOnlyOnJava TestJavaProxyRemotingPort TestFlashSaleThroughJavaProxy \
  TestExampleService
test-java-short: ## test-java without its longest tests, for CI
	@$(GO) test -count 1 -p 2 -parallel 4 -timeout 20m -skip '^($(subst $() ,|,$(JAVA_LONG)))$$' $(call tagged,java)

test-differential: ## the same generated requests to refbroker and to Java, with new random seeds; needs Java; REQUESTS=100000 and FROM=1 select, SEED=7 replays one
	@cd test/differential && $(GO) test -vet=off -tags differential -timeout 0 -v -attempts $(or $(ATTEMPTS),1) \
	  $(if $(SEED),-from $(SEED) -seeds 1,-from $(or $(FROM),$(shell date +%s)000) -requests $(or $(REQUESTS),100000))

test-differential-short: ## the same with a few fixed seeds, for CI; a seed must fail three times, because the machine may stall
	@cd test/differential && $(GO) test -vet=off -tags differential -timeout 15m -v -from 1 -seeds 20 -attempts 3

test-other-systems: ## the drivers and profiles of Kafka, RabbitMQ and ActiveMQ; needs Java, and rabbitmq-server on the PATH
	RMQBENCH_OTHER_SYSTEMS=1 $(GO) test -tags e2e -count 1 -timeout 20m -run '^TestOtherSystem' ./test/systems

test-browser: ## the pages in headless Chromium, which must be on the PATH or named by CHROMIUM
	$(GO) test -tags browser -count 1 ./test/browser

test-guides: ## the commands of the tutorial and the guides, as they are written; prints their output; needs Linux and Java; ONLY=gate-in-ci selects
	$(GO) test -tags guides -count 1 -timeout 60m -v -run 'TestGuides/$(ONLY)' ./test/guides

test-kubernetes: ## deploy/ and --on kubernetes with real pods; needs Linux, root, Java, micromamba and apt-get
	@test "$$(uname)" = Linux || { echo "these tests start a kubelet, which needs Linux"; exit 1; }
	$(GO) test -tags kubernetes -count 1 -timeout 40m -v ./test/kubernetes

# In the package's directory, go test prints each line at once.
test-diagnosis: ## the findings, against the causes of production incidents; needs Linux, root and Java; CAUSES, SIZES, HEALTHY, SEED and ASIDE=1 select, KEEP=DIR keeps the runs, RESCORE=DIR scores kept runs again
	@cd test/diagnosis && $(GO) test -vet=off -tags diagnosis -run TestBlind -timeout 0 -causes '$(CAUSES)' -sizes '$(SIZES)' $(if $(ASIDE),-aside) \
	  -healthy $(or $(HEALTHY),-1) -seed $(or $(SEED),1) -keep '$(abspath $(KEEP))' -rescore '$(abspath $(RESCORE))' -program '$(abspath $(RMQBENCH))'

test-capacity: ## the capacity search, against targets with a known limit; takes 45 minutes on two cores; KINDS=rate,link, SEARCHES and SEED select, KEEP=DIR keeps the searches
	@cd test/capacity && $(GO) test -vet=off -tags capacity -timeout 0 $(if $(KINDS),-kinds '$(KINDS)') -searches $(or $(SEARCHES),10) \
	  -seed $(or $(SEED),1) -keep '$(abspath $(KEEP))' -program '$(abspath $(RMQBENCH))'

test-application: ## the outages that client-java reports, against a plain log and a Java application; needs Java, takes 25 minutes on four cores; ONLY=go-one-master and ROUNDS select, KEEP=DIR keeps the runs
	@$(GO) test -count 1 -v -vet=off -tags application -parallel 3 -run 'PlainLog/$(ONLY)' ./workloads/runner
	@cd test/application && $(GO) test -vet=off -tags application -timeout 0 -run '/$(ONLY)' -rounds $(or $(ROUNDS),10) -keep '$(abspath $(KEEP))'

test-service: ## what a run says about a watched service, against the service's own log; needs Java; ONLY=go-pop selects, KEEP=DIR keeps the runs, RECORD=1 records them, RMQBENCH=FILE tests another build
	@cd test/service && $(GO) test -vet=off -tags java -timeout 0 -v -run 'TestTrials/($(value ONLY))' -trials $(or $(TRIALS),8) \
	  -keep '$(abspath $(KEEP))' -program '$(abspath $(RMQBENCH))' $(if $(RECORD),-record)

test-service-capacity: ## the limit that `capacity` finds for a service, against the service's own log; needs Java; ONLY and KEEP as above
	@cd test/service && $(GO) test -vet=off -tags java -timeout 0 -v -run 'TestCapacity/($(value ONLY))' -trials $(or $(TRIALS),3) \
	  -keep '$(abspath $(KEEP))' -program '$(abspath $(RMQBENCH))'

vet: ## vet with every build tag, so that no test stops compiling unnoticed
	$(GO) vet -tags e2e,java,soak,browser,kubernetes,diagnosis,capacity,application,guides,differential,release ./...
	$(GO) vet -race -tags e2e,java,soak $(sort $(dir $(shell grep -rlE --include='*.go' '^//go:build .*race' .)))

# vet needs only the types of dependencies, so they are compiled without optimization. darwin/amd64 has the same files as darwin/arm64.
cross: ## vet for the platforms that are compiled but not tested
	for platform in darwin/arm64 linux/arm64; do \
	  GOOS=$${platform%/*} GOARCH=$${platform#*/} $(GO) vet -tags e2e -gcflags='all=-N -l -dwarf=false' ./... || exit; \
	done

portable: ## the short tests on Linux, with the code that replaces Linux-only calls on macOS
	$(GO) test -tags portable,e2e -short ./...

race: ## the short tests under the race detector
	$(GO) test -race -tags e2e -short -vet=off -timeout 15m ./...

RACE_CORE = ./workloads/internal/load ./workloads/internal/load/generator ./workloads/internal/ledger \
  ./refbroker/internal/store ./refbroker/internal/ha ./refbroker/internal/broker/replica
race-core: ## race for the engine, the ledger, the store and replication, for CI
	$(GO) test -race -short -vet=off -timeout 15m $(RACEFLAGS) $(RACE_CORE)

lint: bin/golangci-lint ## vet, format and linters, pinned in .ci/tools/go.mod
	bin/golangci-lint run ./...

# These need no type information, so they take seconds. The limits are those of .golangci.yml. nestif always exits with 0.
readability: bin/gocognit bin/nestif ## the cheap linters: complexity, nesting, long lines and compressed statements
	bin/gocognit -over 20 -test=false .
	! bin/nestif --min 4 --top 1000 ./... | grep -v '_test\.go:'
	$(GO) test -run '^TestStatementsDoOneThing$$' ./test

bin/gocognit: .ci/tools/go.mod .ci/tools/go.sum
	cd .ci/tools && $(GO) build -o ../../$@ github.com/uudashr/gocognit/cmd/gocognit

bin/nestif: .ci/tools/go.mod .ci/tools/go.sum
	cd .ci/tools && $(GO) build -o ../../$@ github.com/nakabonne/nestif/cmd/nestif

bin/golangci-lint: .ci/tools/go.mod .ci/tools/go.sum
	cd .ci/tools && $(GO) build -o ../../bin/golangci-lint github.com/golangci/golangci-lint/v2/cmd/golangci-lint

bench: ## Go against Java: rates, CPU per message and targets; needs Java; ROWS='async-*' selects, BENCHFLAGS=-h lists the other flags
	$(GO) run ./test/tools/bench -rows '$(ROWS)' $(BENCHFLAGS)

failover: build ## Go against Java, twelve faults of each kind with both drivers; needs Java, takes hours, resumes
	bin/rmqbench compare failover.yaml --profiles go-controller,java-controller --driver client-go,wire --repeat 4 --out results/runs/failover --resume \
	  --set stop=63s --set freeze=127s --set round=190s --set length=570s

bugs: build ## the tables of docs/internals/bugs.md; needs Java and root, takes hours, resumes; ONLY=9249,go-single selects
	$(GO) run ./test/tools/bugs -only '$(ONLY)'

bench-page: ## docs/bench.json and docs/internals/benchmarks.md; needs Java, takes three hours, resumes; ROWS measures some again
	$(GO) run ./test/tools/bench page -rows '$(ROWS)' $(BENCHFLAGS)

compare-brokers: build ## the results of docs/brokers.md and docs/java.md; needs Java and RabbitMQ, takes hours, resumes; ONLY=everyday,features selects
	$(GO) run ./test/tools/bench brokers $(if $(ONLY),-only '$(ONLY)') $(BENCHFLAGS)

compare-java: build ## the results of docs/java.md alone; needs Java, resumes; ONLY=everyday,single selects
	$(GO) run ./test/tools/bench java $(if $(ONLY),-only '$(ONLY)') $(BENCHFLAGS)

soak: ## the long tests, which print what they counted; needs Java, and RMQBENCH_OTHER_SYSTEMS=1 for those of the other brokers
	$(GO) test -tags soak,java -timeout 120m -v -run Soak ./...

FOR ?= 0s
# SEED is a number or a scenario file. SIMFLAGS has the other flags of simrun, such as -keep-going or -logs.
SIMGO = $(GO) run ./refbroker/internal/sim/simgo
sim: ## the cluster in deterministic simulation; FOR=2m, SEEDS=1000, FROM=1 and TWICE=200 select seeds, SEED=7 replays one
	@$(SIMGO) build -ldflags=-w -o bin/simrun ./refbroker/internal/sim/simrun
	@bin/simrun -for $(FOR) -seeds $(or $(SEEDS),0) -from $(or $(FROM),1) -twice $(or $(TWICE),0) -seed '$(SEED)' $(SIMFLAGS)

sim-defects: ## the planted defects that the simulator must find, into docs/internals/simulation.md; resumes; ONLY=no-lease selects, SEEDS limits
	@$(SIMGO) -defects build -ldflags=-w -o bin/simrun-defects ./refbroker/internal/sim/simrun
	@bin/simrun-defects -defects '$(or $(ONLY),*)' -seeds $(or $(SEEDS),500) $(SIMFLAGS)

sim-regressions: ## each saved scenario must fail without its fix, or gets one of the next SEEDS seeds that does; ONLY='timer-*' selects
	@$(SIMGO) -defects build -ldflags=-w -o bin/simrun-defects ./refbroker/internal/sim/simrun
	@bin/simrun-defects -regressions '$(or $(ONLY),*)' -seeds $(or $(SEEDS),40) $(SIMFLAGS)

COVERED = store,timer,ha,broker/replica,broker/role,controller,sim/simrun
sim-coverage: SEEDS ?= 1000
sim-coverage: ## the recovery and failover code that SEEDS seeds do not reach, into docs/internals/simulation.md
	@$(SIMGO) build -coverpkg "$$(echo $(COVERED) | sed 's|[^,]*|./refbroker/internal/&|g')" -ldflags=-w \
	  -o bin/simrun-cover ./refbroker/internal/sim/simrun
	@rm -rf bin/sim/cover && mkdir -p bin/sim/cover
	-@GOCOVERDIR=bin/sim/cover bin/simrun-cover -seeds $(SEEDS) -keep-going -shrink 0 $(SIMFLAGS)
	@$(GO) tool covdata textfmt -i bin/sim/cover -o bin/sim/cover.txt
	@GOCOVERDIR=bin/sim/cover bin/simrun-cover -coverage bin/sim/cover.txt -seeds $(SEEDS)

test-sim: ## the tests of the simulator's runtime, and the regression scenarios with exact replay
	$(SIMGO) test -timeout 30m ./refbroker/internal/sim ./refbroker/internal/sim/process

ORACLE = $(GO) test -C workloads/internal/load/oracle -timeout 0
oracle: ## every number in run.json against ground truth, with new random seeds; SEEDS=1000 and FROM=1 select seeds, SEED=7 replays one
	$(ORACLE) -run '^TestSeeds$$' $(if $(SEED),-v -from $(SEED) -seeds 1,-from $(or $(FROM),$(shell date +%s)000) -seeds $(or $(SEEDS),1000))

oracle-defects: ## the planted measurement defects that the oracle must find; ONLY='tail-*' selects, SEEDS limits
	@$(ORACLE) -run '^TestDefectsAreFound$$' -defects '$(or $(ONLY),*)' -seeds $(or $(SEEDS),1000)

mutate-judge: ## disables each condition of the judge in turn; a test must fail for each
	$(GO) run ./test/tools/mutate ./workloads/internal/analysis/judge

FUZZTIME ?= 10s
fuzz-short: ## every fuzz target for FUZZTIME
	@set -e; for package in $$($(GO) list ./...); do \
	  for target in $$($(GO) test -list '^Fuzz' $$package | grep '^Fuzz' || true); do \
	    echo "$$package $$target"; \
	    $(GO) test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) $$package; \
	  done; \
	done

bin/freeze: .ci/tools/go.mod .ci/tools/go.sum
	cd .ci/tools && $(GO) build -o ../../bin/freeze github.com/charmbracelet/freeze

images: build bin/freeze ## the pictures of the README, from a real run; on a quiet machine
	rm -rf bin/images && mkdir -p docs/images
	$(GO) run ./test/tools/picture -o docs/images/live.svg -whole docs/images/report.svg -rows 12 \
	  -at 'phase +[0-9]/[0-9] rush .* [4-9][0-9]%' -- bin/rmqbench run flashsale.yaml --out bin/images
	cp bin/images/latency.svg bin/images/rate.svg bin/images/lag.svg bin/images/percentiles.svg docs/images/

clean:
	rm -rf bin
