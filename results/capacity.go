package results

import (
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"rmqbench/internal/i18n"
)

// CapacitySchema names the format of capacity.json.
const CapacitySchema = "rmqbench.capacity/v4"

// CapacityFile is the record of a capacity search, beside the directories of its runs.
const CapacityFile = "capacity.json"

// ErrCapacity reports a capacity.json that this version cannot read.
var ErrCapacity = i18n.Errorf("not a capacity search that this rmqbench can read")

// Capacity is the content of capacity.json: the state of a search for the highest rate that a cluster and its consumers
// sustain. Rates are in messages per second, and are those of the workload's peak. Each Dir is that of a run, beside
// capacity.json.
type Capacity struct {
	Schema   string    `json:"schema"`
	Started  time.Time `json:"started"`
	Finished time.Time `json:"finished"` // zero until the search has ended

	// Tested describes the cluster, the client and the machine, and has the workload as written. It has no measurements.
	Tested   Run `json:"tested"`
	Brokers  int `json:"brokers"`  // number of masters; 0 if it is not known, like Replicas
	Replicas int `json:"replicas"` // copies of each message, including the master's

	Thresholds []string       `json:"thresholds"`
	PeakPhase  string         `json:"peakPhase"`
	MeanShare  float64        `json:"meanShare"` // the mean rate of the workload, as a share of its peak
	MaxRate    float64        `json:"maxRate"`   // highest rate allowed at any moment; 0: no limit
	Inputs     CapacityInputs `json:"inputs"`

	// These are copied from the runs.
	Limit         *CapacityLimit `json:"limit,omitempty"`
	Confirmations []Confirmation `json:"confirmations,omitempty"`
	BrokerDown    *BrokerDown    `json:"brokerDown,omitempty"`
	Basis         PlanBasis      `json:"basis"`
	// Violation describes the first check that any run refuted by losing or damaging messages.
	Violation i18n.Message `json:"violation,omitzero"`
	SendsOnly bool         `json:"sendsOnly,omitempty"` // as in Verdict
	// Abort says which threshold with abortOnFail has stopped a run, and with it the search.
	Abort i18n.Message `json:"abort,omitzero"`
	// Problem says why the latest run ended during its load, if that has left the search incomplete.
	Problem i18n.Message `json:"problem,omitzero"`

	// These follow from the fields above.
	Result CapacityResult `json:"result"`
	Plan   *CapacityPlan  `json:"plan,omitempty"` // absent without a rate
}

// Verdict returns the verdict on the search as a whole. With a target rate, PASS means that the cluster is enough for it, and
// FAIL that it is not. Without one, PASS means that a rate was found. A Violation is a FAIL in any case.
func (c *Capacity) Verdict() Result {
	result, target := &c.Result, c.Inputs.Target
	hasNoRate := c.Limit != nil && c.Limit.End == SearchNone

	switch {
	case !c.Violation.IsZero(), !c.Abort.IsZero():
		return ResultFail
	case c.Finished.IsZero():
		return ResultIncomplete
	case result.Rate == 0 && result.Miss != nil && result.Miss.Kind == MissGenerator:
		return ResultInvalid
	case hasNoRate, c.IsBelowTarget():
		return ResultFail
	case !result.Confirmed, result.Rate < target:
		return ResultInconclusive
	}
	return ResultPass
}

// IsAboutService reports whether the search has loaded an application's service, and the cluster was not its limit.
func (c *Capacity) IsAboutService() bool {
	return c.Tested.Workload.TestsApplication && (c.Result.IsLowerBound() || c.Result.Miss.OfService)
}

// IsBelowTarget reports whether the runs have shown that the cluster or its consumers cannot sustain the target rate.
func (c *Capacity) IsBelowTarget() bool {
	result, target := &c.Result, c.Inputs.Target
	if target == 0 || result.IsLowerBound() {
		return false
	}

	hasNoRate := c.Limit != nil && c.Limit.End == SearchNone
	return hasNoRate || (result.Rate < target && result.Miss.UpperBound() <= target)
}

// CapacityLimit is the run that has looked for the limit.
type CapacityLimit struct {
	Dir string `json:"dir"`
	Search

	// FailedShare is the share of the sends that failed while the rate was held. Only a workload can allow more than 0.1%.
	FailedShare float64 `json:"failedShare,omitempty"`
	// SendErrors is the result of Run.ExplainSendErrors for all steps together.
	SendErrors []i18n.Message `json:"sendErrors,omitempty"`

	// Proven has the checks on lost and damaged messages that the run has passed.
	Proven []string `json:"proven,omitempty"`

	Findings []Finding `json:"findings,omitempty"` // of the steps that were too much
	// Latency says which latency Latencies has, by the phase of a step.
	Latency   CapacityLatency    `json:"latency"`
	Latencies map[string]Latency `json:"latencies"`
}

// CapacityLatency names a latency.
type CapacityLatency struct {
	Operation string  `json:"operation"` // such as OpSend
	Metric    string  `json:"metric"`    // a percentile such as "p99", "mean" or "max"
	Bound     float64 `json:"bound"`     // the limit in µs; 0: none
}

// Confirmation is a run of the workload in its own shape.
type Confirmation struct {
	Dir        string      `json:"dir"`
	Rate       float64     `json:"rate"`
	Scale      float64     `json:"scale"` // its length, relative to the workload as written
	Thresholds []Threshold `json:"thresholds"`

	Miss     *Miss        `json:"miss,omitempty"`
	Findings []Finding    `json:"findings,omitempty"` // only with a Miss
	Doubt    i18n.Message `json:"doubt,omitzero"`     // what the run could neither prove nor refute
}

// Message says how the run went.
func (c *Confirmation) Message() i18n.Message {
	switch {
	case c.Miss != nil:
		return c.Miss.Message()
	case !c.Doubt.IsZero():
		return c.Doubt
	}
	return i18n.Sprintf("all conditions were met")
}

// BrokerDown is the run that has looked for the limit without one broker. It has tried no rate above the limit with all brokers.
type BrokerDown struct {
	Dir string `json:"dir"`
	Search

	Broker string `json:"broker"`
	Killed bool   `json:"killed"` // its master was killed; otherwise the producers have left out its queues
}

// CapacityResult is what a search has found.
type CapacityResult struct {
	Rate      float64 `json:"rate"`      // the highest that met all conditions; 0: none
	Confirmed bool    `json:"confirmed"` // the workload has passed in its own shape, with Rate as its peak
	// Doubt says why the workload has not passed, although nothing has shown that Rate is too high.
	Doubt i18n.Message `json:"doubt,omitzero"`

	// Miss is the condition that has decided the result. It is absent if no limit was reached, and so are the next two fields.
	Miss       *Miss      `json:"miss,omitempty"`
	Bottleneck Bottleneck `json:"bottleneck,omitempty"`
	Finding    *Finding   `json:"finding,omitempty"` // that explains Miss, if one does
}

// IsLowerBound reports whether the cluster and its consumers may sustain more than the result.
func (r *CapacityResult) IsLowerBound() bool {
	return r.Miss == nil || r.Bottleneck == BottleneckGenerator
}

// Bottleneck says what has to change for a higher limit.
type Bottleneck string

// The bottlenecks.
const (
	BottleneckBrokers   Bottleneck = "brokers"   // a resource of all brokers, so more brokers would help
	BottleneckConsumers Bottleneck = "consumers" // the size of a consumer group
	BottleneckService   Bottleneck = "service"   // an application's service, of which no finding says what it lacks
	BottleneckGenerator Bottleneck = "generator" // rmqbench or its machine
	BottleneckOther     Bottleneck = "other"     // what the finding names, such as a link or one broker of several
	BottleneckUnknown   Bottleneck = "unknown"
)

// CapacityInputs are the parameters of a plan. Times are in seconds.
type CapacityInputs struct {
	Target    float64 `json:"target"`    // the peak rate; 0: the rate that was found
	Average   float64 `json:"average"`   // the rate over the whole retention time; 0: the mean of the workload at Target
	Headroom  float64 `json:"headroom"`  // share of the bottleneck that stays free
	Retention float64 `json:"retention"` // how long messages are kept
	Backlog   float64 `json:"backlog"`   // messages to be drained
	Outage    float64 `json:"outage"`    // how long all consumers are stopped
}

// PlanBasis has the measurements of the first run that a plan needs. A value that was not measured is 0. Values per message are
// per arrival, and so include what the steps of a chain make of it.
type PlanBasis struct {
	BodyBytes   float64 `json:"bodyBytes"`   // of a message
	StoredBytes float64 `json:"storedBytes"` // of a message in the commit log, the consume queue and the index
	AnonBytes   int64   `json:"anonBytes"`   // peak anonymous RSS of the largest broker
	DrainRate   float64 `json:"drainRate"`   // of the slowest consumer group, behind a backlog

	Groups          map[string]GroupSize `json:"groups,omitempty"`
	StrongestBroker string               `json:"strongestBroker,omitempty"` // whose sends went best at the limit
}

// GroupSize is what the rate of a consumer group depends on. Serial and Broadcast are as in GroupTopology.
type GroupSize struct {
	Members   int  `json:"members"`
	Threads   int  `json:"threads,omitempty"` // of each member; absent if a watched group does not say it
	Queues    int  `json:"queues,omitempty"`  // on all brokers together; absent if any member can read any queue
	Serial    bool `json:"serial,omitempty"`
	Broadcast bool `json:"broadcast,omitempty"`
}

// The assumptions of a plan.
const (
	// UsableDiskShare is the share of a disk that may be in use before brokers delete expired files at once
	// (diskMaxUsedSpaceRatio). Below it, expired files may stay for a day.
	UsableDiskShare = 0.75
	// CachedSeconds is how far behind consumers may be, and still be served from memory.
	CachedSeconds = 60
)

// CapacityPlan is calculated from a Capacity's Result, Basis and Inputs. Times are in seconds.
type CapacityPlan struct {
	Target  float64 `json:"target"`
	Average float64 `json:"average"`

	// NeededBrokers carry Target with the headroom. It is absent unless the brokers are the bottleneck.
	NeededBrokers int `json:"neededBrokers,omitempty"`
	// Masters is NeededBrokers and one spare, or else the number that was tested.
	Masters int `json:"masters"`
	// Group is the size that the group of the result's finding needs. It is absent unless the consumers are the bottleneck.
	Group *GroupSize `json:"group,omitempty"`
	// ServiceFactor is how many times as much a service must manage. It is absent unless a service is the limit.
	ServiceFactor float64 `json:"serviceFactor,omitempty"`

	DiskBytes  float64 `json:"diskBytes"`  // of each node; 0 if it is not known, like CacheBytes
	CacheBytes float64 `json:"cacheBytes"` // page cache of each node, for what was written last

	// These are 0 without a drain rate, and -1 for never.
	BacklogIdle float64 `json:"backlogIdle"` // to drain Inputs.Backlog while nothing arrives
	BacklogBusy float64 `json:"backlogBusy"` // to drain it while Average arrives
	OutageBusy  float64 `json:"outageBusy"`  // to catch up after Inputs.Outage, while Average arrives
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
