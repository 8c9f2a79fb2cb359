package results

import (
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"rmqbench/internal/i18n"
)

// CapacitySchema names the format of capacity.json.
const CapacitySchema = "rmqbench.capacity/v3"

// CapacityFile is the record of a capacity search, beside the directories of its runs.
const CapacityFile = "capacity.json"

// ErrCapacity reports a capacity.json that this version cannot read.
var ErrCapacity = i18n.Errorf("not a capacity search that this rmqbench can read")

// Capacity is the content of capacity.json: the state of a search for the highest rate at which a target meets
// thresholds. Rates are in messages per second.
type Capacity struct {
	Schema      string       `json:"schema"`
	Tool        Tool         `json:"tool"`
	Workload    Workload     `json:"workload"` // as written; each step overrides its rates
	Profile     Profile      `json:"profile"`
	Driver      string       `json:"driver"`
	Protocol    string       `json:"protocol,omitempty"`   // see Run.Protocol
	Generators  int          `json:"generators,omitempty"` // of a distributed search
	Image       string       `json:"image,omitempty"`      // of the generators' pods, if they ran on Kubernetes
	Environment Environment  `json:"environment"`
	Calibration *Calibration `json:"calibration,omitempty"`
	Started     time.Time    `json:"started"`
	Finished    time.Time    `json:"finished"` // zero until the search has ended

	Thresholds []string `json:"thresholds"`
	Phase      string   `json:"phase"` // every rate of the search refers to this phase
	// Latencies are the latencies that each step records, one for each threshold on a latency.
	Latencies []CapacityLatency `json:"latencies"`
	// Peak is the highest rate anywhere in the workload, such as the rate of a spike, as a multiple of the rate of
	// Phase.
	Peak      float64 `json:"peak"`
	MaxRate   float64 `json:"maxRate"`   // highest rate allowed at any moment of a step; 0: no limit
	Tolerance float64 `json:"tolerance"` // relative precision of the result
	Brokers   int     `json:"brokers"`   // number of masters
	Replicas  int     `json:"replicas"`  // copies of each message, including the master's
	NodeCores int     `json:"nodeCores"` // cores that each node may use; 0 for an external cluster

	Steps       []CapacityStep   `json:"steps"`
	Result      CapacityResult   `json:"result"`
	Resources   []ResourceUse    `json:"resources"`          // in the limiting step; exhausted resources first
	Findings    []Finding        `json:"findings,omitempty"` // of the limiting step; none if no limit was reached
	Drain       *CapacityDrain   `json:"drain,omitempty"`
	Inputs      CapacityInputs   `json:"inputs"`
	Plan        *CapacityPlan    `json:"plan,omitempty"`
	NoPlan      i18n.Message     `json:"noPlan,omitzero"`       // why there is no Plan although a rate was found
	Interrupted []InterruptedRun `json:"interrupted,omitempty"` // runs that did not become steps

	// Violation describes the first check that any run of the search refuted by losing or damaging messages.
	Violation i18n.Message `json:"violation,omitzero"`
	SendsOnly bool         `json:"sendsOnly,omitempty"` // as in Verdict
}

// DriverLabel is Run.DriverLabel for the steps of the search.
func (c *Capacity) DriverLabel() string { return driverLabel(c.Driver, c.Protocol) }

// Verdict returns the verdict on the search as a whole. Steps that miss their rate are how a search finds its result,
// so they fail it only if no rate is left, or by a Violation.
func (c *Capacity) Verdict() Result {
	if !c.Violation.IsZero() {
		return ResultFail
	}

	switch c.Result.End {
	case "found", "max", "unmeasurable":
		return ResultPass
	case "none":
		return ResultFail
	case "blind", "short":
		worst := ResultInconclusive
		for _, s := range c.Steps {
			if s.Rate == c.Result.Unmeasurable && s.Outcome == "invalid" {
				worst = Worst(worst, ResultInvalid, s.Verdict)
			}
		}
		return worst
	}
	return ResultIncomplete
}

// CapacityLatency is the latency that a threshold is about.
type CapacityLatency struct {
	Threshold string  `json:"threshold"` // as in Capacity.Thresholds
	Operation string  `json:"operation"` // OpSend, OpReceive, OpReply or OpDelivery
	Metric    string  `json:"metric"`    // a percentile such as "p99", "mean" or "max"
	Bound     float64 `json:"bound"`     // the limit in µs; 0: none
}

// Of returns the latency in a step.
func (l CapacityLatency) Of(s *CapacityStep) *Latency {
	if l.Threshold == "" {
		return &s.Latency
	}
	of := s.Latencies[l.Threshold]
	return &of
}

// LimitingLatency returns the latency that explains the result. This is the latency of the first threshold that was
// missed at the lowest missed rate, or else the first of Latencies. If Latencies is empty, the result is the p99 of
// the sends in Phase.
func (c *Capacity) LimitingLatency() CapacityLatency {
	for _, l := range c.Latencies {
		missed := func(t Threshold) bool { return t.Expression == l.Threshold && !t.Passed }
		if slices.ContainsFunc(c.Steps, func(s CapacityStep) bool {
			return s.Rate == c.Result.Missed && s.Outcome == "missed" && slices.ContainsFunc(s.Thresholds, missed)
		}) {
			return l
		}
	}

	if len(c.Latencies) > 0 {
		return c.Latencies[0]
	}
	return CapacityLatency{Operation: OpSend, Metric: "p99"}
}

// InterruptedRun is a run of a search that did not reach its end.
type InterruptedRun struct {
	Dir    string       `json:"dir"`
	Reason i18n.Message `json:"reason"`
}

// CapacityStep is one run of a search.
type CapacityStep struct {
	Dir     string       `json:"dir"`    // of the run, beside capacity.json
	Rate    float64      `json:"rate"`   // offered in Phase
	Length  float64      `json:"length"` // relative to the workload as written
	Hold    bool         `json:"hold"`
	Outcome string       `json:"outcome"`         // met, missed, inconclusive, invalid or short
	Need    float64      `json:"need,omitempty"`  // the length that a short step should have had
	Reason  i18n.Message `json:"reason,omitzero"` // a sentence; not set for the outcome met

	Verdict   Result `json:"verdict,omitempty"`   // of the run
	Violation bool   `json:"violation,omitempty"` // messages were lost or damaged, which no repetition outweighs

	Achieved   float64            `json:"achieved"`            // throughput of sends in Phase
	Latency    Latency            `json:"latency"`             // of sends in Phase, from the intended time
	Latencies  map[string]Latency `json:"latencies,omitempty"` // by CapacityLatency.Threshold
	Thresholds []Threshold        `json:"thresholds"`
	// OnlyConsumers says that all thresholds which the step missed depend on the workload's consumers.
	OnlyConsumers bool    `json:"onlyConsumers,omitempty"`
	Use           StepUse `json:"use"`

	Findings []Finding `json:"findings,omitempty"` // of the step's run
}

// StepUse is the use of machine and target during a step, measured in Phase unless a
// field says otherwise. Unknown values are 0, or nil where 0 is a possible value.
type StepUse struct {
	BrokerCPU    float64 `json:"brokerCPU"`    // cores that the busiest broker used
	NodesCPU     float64 `json:"nodesCPU"`     // cores of all nodes together
	GeneratorCPU float64 `json:"generatorCPU"` // cores
	// GeneratorCores is the number of cores of all generators, if the generators ran on other machines than the
	// search.
	GeneratorCores int `json:"generatorCores,omitempty"`

	MachineCPU float64 `json:"machineCPU"` // share of all cores that was busy
	StealShare float64 `json:"stealShare"` // over the whole step
	Lateness   *int64  `json:"lateness"`   // p99 of the generator, µs, over the whole step
	Dropped    int64   `json:"dropped"`    // over the whole step
	Late       bool    `json:"late"`       // the generator could not keep its schedule

	WriteBytesSec float64  `json:"writeBytesSec"` // of brokers, to their disk
	ReadBytesSec  float64  `json:"readBytesSec"`  // of brokers, from their disk
	IOStall       *float64 `json:"ioStall"`       // share of the time in which some process waited for a disk
	SyncFlush     bool     `json:"syncFlush"`     // acknowledgements wait for the disk

	SendsSec     float64        `json:"sendsSec"`     // requests, of one message or a batch
	BodyBytes    float64        `json:"bodyBytes"`    // of a message, on average
	DeliveredSec float64        `json:"deliveredSec"` // messages to consumers, all groups together
	Rejected     map[string]int `json:"rejected"`     // by kind, over the whole step
	Planned      int64          `json:"planned"`      // sends of the whole step

	StoredBytes   float64 `json:"storedBytes"`   // commit log bytes per message, over the whole step
	KeysPerRecord float64 `json:"keysPerRecord"` // index entries per message
	PeakAnonBytes int64   `json:"peakAnonBytes"` // anonymous RSS of the largest broker
}

// CapacityResult is what a search found.
type CapacityResult struct {
	End          string  `json:"end"`          // a capacity.End
	Rate         float64 `json:"rate"`         // highest offered rate that met the thresholds; 0: none
	Throughput   float64 `json:"throughput"`   // of sends at Rate, in the run of PlanStep
	Held         bool    `json:"held"`         // confirmed by a hold run
	Missed       float64 `json:"missed"`       // lowest rate above Rate that missed the thresholds; 0: none
	Unmeasurable float64 `json:"unmeasurable"` // lowest rate above Rate that could not be measured; 0: none
	// LowerBound means that the target may sustain a higher rate. It is set if the exhausted resource did not belong
	// to the target, if no resource was exhausted and only the workload's consumers missed their thresholds, or if
	// Cause lies in the load.
	LowerBound bool `json:"lowerBound"`
	// Cause is the cause of the first of Capacity.Findings, if that finding names the limit.
	Cause       Cause       `json:"cause,omitempty"`
	MoreBrokers MoreBrokers `json:"moreBrokers,omitempty"` // empty if no limit was reached
}

// MoreBrokers says whether more brokers would raise the limit that a search found.
type MoreBrokers string

// The values of MoreBrokers.
const (
	MoreBrokersYes      MoreBrokers = "yes"
	MoreBrokersNo       MoreBrokers = "no"
	MoreBrokersFixFirst MoreBrokers = "fixFirst" // one broker is the bottleneck of the cluster
	MoreBrokersUnknown  MoreBrokers = "unknown"
)

// ResourceUse is the use of one resource in the limiting step of a search.
type ResourceUse struct {
	Name          string  `json:"name"`
	Used          float64 `json:"used"`
	Limit         float64 `json:"limit"` // 0: not known
	Unit          string  `json:"unit"`  // cores, bytes/s, /s, share, us, messages
	Exhausted     bool    `json:"exhausted"`
	GeneratorSide bool    `json:"generatorSide"` // the resource belongs to the generator, or is shared with it
	About         string  `json:"about"`         // the kind of rejection
	UsedByRun     float64 `json:"usedByRun"`     // the part of Used that is due to the nodes and the generator
}

// CapacityDrain says how fast a backlog was drained, in a run made for that purpose.
type CapacityDrain struct {
	Dir        string  `json:"dir"`
	Backlog    int64   `json:"backlog"`    // deliveries after the consumers restarted
	Rate       float64 `json:"rate"`       // deliveries per second
	PerMessage float64 `json:"perMessage"` // deliveries per message: one for each subscribed group
	Seconds    float64 `json:"seconds"`    // time in which there were deliveries
	Done       bool    `json:"done"`       // the backlog was gone before the run ended
}

// CapacityInputs are the parameters of a plan. Times are in seconds.
type CapacityInputs struct {
	Target    float64 `json:"target"`    // messages per second; 0: the rate that was found
	Headroom  float64 `json:"headroom"`  // share of each broker that stays free
	Retention float64 `json:"retention"` // how long messages are kept
	Backlog   float64 `json:"backlog"`   // messages to be drained
	Outage    float64 `json:"outage"`    // how long all consumers are stopped
}

// CapacityPlan is calculated from a Capacity's Result, Drain and Inputs. Bytes and rates are per broker unless
// a field says otherwise.
type CapacityPlan struct {
	Target    float64 `json:"target"`    // of the whole cluster
	PerBroker float64 `json:"perBroker"` // measured throughput, before headroom
	Needed    int     `json:"needed"`    // brokers needed for Target
	Brokers   int     `json:"brokers"`   // Needed plus one spare
	Nodes     int     `json:"nodes"`     // with all replicas
	// MinBrokers and MaxBrokers are Brokers at the highest and the lowest capacity that the steps are consistent with.
	MinBrokers int `json:"minBrokers"`
	MaxBrokers int `json:"maxBrokers"`
	// UpperBound means that fewer brokers may be enough, because the limit of the target was not found.
	UpperBound bool `json:"upperBound"`

	StoredBytes float64 `json:"storedBytes"`          // of a message: log, queue and index
	DiskUsable  float64 `json:"diskUsable,omitempty"` // share of a disk that may be full
	DiskBytes   float64 `json:"diskBytes"`
	DiskTotal   float64 `json:"diskTotal"` // of the whole cluster

	AnonBytes  float64 `json:"anonBytes"`  // anonymous RSS
	CacheBytes float64 `json:"cacheBytes"` // page cache for what was written last

	DrainRate     float64 `json:"drainRate"`     // messages per second of the whole cluster; 0: not measured
	BacklogIdle   float64 `json:"backlogIdle"`   // seconds to drain Inputs.Backlog while nothing arrives
	BacklogBusy   float64 `json:"backlogBusy"`   // like BacklogIdle, but while Target arrives; -1: never
	OutageBacklog float64 `json:"outageBacklog"` // messages that pile up in Inputs.Outage
	OutageBusy    float64 `json:"outageBusy"`    // seconds to drain OutageBacklog while Target arrives; -1: never
}

// PlanStep returns the step that the result and the plan are based on. This is the hold run or, if there is no hold
// run, the last step that met the thresholds at the resulting rate. PlanStep returns nil if no rate was found.
func (c *Capacity) PlanStep() (found *CapacityStep) {
	for i := range c.Steps {
		s := &c.Steps[i]
		if s.Rate == c.Result.Rate && s.Outcome == "met" && (found == nil || s.Hold || !found.Hold) {
			found = s
		}
	}
	return found
}

// Save replaces capacity.json in dir atomically.
func (c *Capacity) Save(dir string) error {
	body, err := json.MarshalIndent(c, "", " ")
	if err != nil {
		return i18n.Errorf("encode %s: %w", CapacityFile, err)
	}
	if err := ReplaceFile(filepath.Join(dir, CapacityFile), append(body, '\n')); err != nil {
		return i18n.Errorf("save %s: %w", CapacityFile, err)
	}
	return nil
}

// OpenCapacity reads the search in dir. It returns fs.ErrNotExist if there is none, and
// ErrCapacity if the file is damaged or has another schema.
func OpenCapacity(dir string) (*Capacity, error) { return OpenCapacityFS(dirFiles(dir), dir) }

// OpenCapacityFS is OpenCapacity for the files of a directory, which errors call dir.
func OpenCapacityFS(files fs.FS, dir string) (*Capacity, error) {
	path := filepath.Join(dir, CapacityFile)
	body, err := readLimited(files, CapacityFile, maxRunFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, i18n.Errorf("%s is not the directory of a capacity search: it has no %s: %w", dir, CapacityFile, err)
	}
	if err != nil {
		return nil, i18n.Errorf("read the capacity search: %w", err)
	}

	if schema, ok := readSchema(body); ok && schema != CapacitySchema {
		return nil, i18n.Errorf("%s: %w: its schema is %q, wanted %q; search again in another directory", path, ErrCapacity,
			schema, CapacitySchema)
	}

	var c Capacity
	if err := json.Unmarshal(body, &c); err != nil {
		return nil, i18n.Errorf("%s: %w: %w", path, ErrCapacity, err)
	}

	return &c, nil
}
