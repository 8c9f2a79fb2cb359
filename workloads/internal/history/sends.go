package history

import "time"

// SendCount counts messages whose sends have ended.
type SendCount struct {
	All, Failed int64 `json:",omitzero"`
	// LateDrops is the part of Failed that was dropped while the generator was behind its schedule.
	LateDrops int64 `json:",omitzero"`
	// OneWay is the part of All that was sent without asking for a response.
	OneWay int64 `json:",omitzero"`
}

// Add adds other to c.
func (c *SendCount) Add(other SendCount) {
	c.All += other.All
	c.Failed += other.Failed
	c.LateDrops += other.LateDrops
	c.OneWay += other.OneWay
}

// Successes returns the messages whose sends had no error.
func (c SendCount) Successes() int64 { return c.All - c.Failed }

// ErrorRate returns the share of the messages whose sends have failed, or 0 without any.
func (c SendCount) ErrorRate() float64 { return float64(c.Failed) / float64(max(1, c.All)) }

// Interval has the sends that ended in an interval of the run.
type Interval struct {
	From, To time.Duration
	Sends    []Sends
}

// Sends counts the messages that a producer group sent to a broker, and that were due in one phase.
type Sends struct {
	Phase, Group, Broker string
	SendCount
	// LastAck and LastError are when the latest acknowledged send and the latest failed send were called, or 0.
	LastAck, LastError time.Duration `json:",omitzero"`
	// LastErrorEnd is when the latest rejection arrived, or else when the latest send without a response was called. The
	// time of a timeout says nothing about the broker.
	LastErrorEnd time.Duration `json:",omitzero"`
}
