// Package pull serves pulls, including long polling and cold read control, and the requests about consumer
// and queue offsets (Java: PullMessageProcessor, PullRequestHoldService, ConsumerManageProcessor and
// ColdDataCgCtrService). For static topics it translates logical queues to physical queues, and forwards
// requests to the broker that has the part.
//
// A pull that finds messages does not allocate: its state is recycled with the request, and the response
// points into the mapped log. A string from a request must therefore be cloned before it is kept. Dispatch
// takes the lock of the held pulls, so nothing may call the store while holding that lock.
package pull
