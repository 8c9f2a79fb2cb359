package protocol

// SendMessageErrorResponseHeader is the header of an error response to a send. In Java these are plain fields.
type SendMessageErrorResponseHeader struct {
	Region  string `field:"MSG_REGION"`
	TraceOn bool   `field:"TRACE_ON"`
}

// EndTransactionRequestHeader is the header of END_TRANSACTION.
type EndTransactionRequestHeader struct {
	Topic                string `field:"topic"`
	ProducerGroup        string `field:"producerGroup,required"`
	TranStateTableOffset int64  `field:"tranStateTableOffset,required"` // queue offset of the half message
	CommitLogOffset      int64  `field:"commitLogOffset,required"`
	CommitOrRollback     int32  `field:"commitOrRollback,required"` // SysFlagCommit, SysFlagRollback or 0
	FromTransactionCheck bool   `field:"fromTransactionCheck"`
	MsgID                string `field:"msgId"`
	TransactionID        string `field:"transactionId"`
	BrokerName           string `field:"bname"`
}

// CheckTransactionStateRequestHeader is the header of CHECK_TRANSACTION_STATE, which a broker sends to a producer.
// The body is the half message.
type CheckTransactionStateRequestHeader struct {
	Topic                string `field:"topic"` // copied into END_TRANSACTION, where it is authorized
	TranStateTableOffset int64  `field:"tranStateTableOffset,required"`
	CommitLogOffset      int64  `field:"commitLogOffset,required"`
	MsgID                string `field:"msgId"`
	TransactionID        string `field:"transactionId"`
	OffsetMsgID          string `field:"offsetMsgId"`
	BrokerName           string `field:"bname"`
}

// RecallMessageRequestHeader is the header of RECALL_MESSAGE.
type RecallMessageRequestHeader struct {
	ProducerGroup string `field:"producerGroup,omitzero"`
	Topic         string `field:"topic,required"`
	RecallHandle  string `field:"recallHandle,required"`
	BrokerName    string `field:"bname"`
}

// RecallMessageResponseHeader is the response header of RECALL_MESSAGE.
type RecallMessageResponseHeader struct {
	MsgID  string `field:"msgId,omitzero"`
	Region string `field:"MSG_REGION"`
}
