package protocol

// ConsumerFilterTable is the file consumerFilter.json: the filter expressions of consumer
// groups.
type ConsumerFilterTable struct {
	FilterDataByTopic map[string]*ConsumerFilterTopic `json:"filterDataByTopic"`
}

// ConsumerFilterTopic has the filters of the groups that subscribe to a topic.
type ConsumerFilterTopic struct {
	GroupFilterData map[string]*ConsumerFilterData `json:"groupFilterData"`
	Topic           string                         `json:"topic"`
}

// ConsumerFilterData is the filter of one group for one topic. Times are ms
// since 1970.
type ConsumerFilterData struct {
	BloomFilterData *BloomFilterData `json:"bloomFilterData,omitempty"`
	BornTime        int64            `json:"bornTime"`      // messages stored later have the bits of this filter
	ClientVersion   int64            `json:"clientVersion"` // of the subscription
	ConsumerGroup   string           `json:"consumerGroup"`
	Dead            bool             `json:"dead"`     // derived: DeadTime ≥ BornTime
	DeadTime        int64            `json:"deadTime"` // when the group left; 0 while it is there
	Expression      string           `json:"expression"`
	ExpressionType  string           `json:"expressionType"`
	Topic           string           `json:"topic"`
}

// BloomFilterData has the bits that stand for a group in the filter bitmaps of messages.
type BloomFilterData struct {
	BitNum int     `json:"bitNum"` // length of a bitmap
	BitPos []int32 `json:"bitPos"`
}
