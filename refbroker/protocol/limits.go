package protocol

// DecodedCost returns an upper estimate of the memory, in bytes, that decoding the request c
// takes besides copies of its frame. header is the length of its encoded header. The cost is 0
// for requests that carry messages.
func (c *Command) DecodedCost(header int) int64 {
	switch c.Code {
	case CodeSendMessage, CodeSendMessageV2, CodeSendBatchMessage, CodeSendReplyMessage, CodeSendReplyMessageV2:
		return 0
	}
	const usualHeader = 512
	cost := 16 * int64(max(header-usualHeader, 0)) // the rest may be a filter expression, which is compiled
	size := len(c.Body)
	if size == 0 {
		return cost
	}
	if c.Code == CodeRegisterBroker && c.Body[0] == zlibMark {
		size, _ = inflatedSize(c.Body) // 0 for a body that will be refused
		return cost + 5*int64(size)/2 + 2*registrationLimit(size)
	}
	return cost + 2*DecodedLimit(size) // lists and tables grow by copying
}
