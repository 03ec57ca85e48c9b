package proxy

import (
	"io"
	"slices"
	"strconv"

	"backhand/proxy/h1"
	"backhand/proxy/internal/message/classify"
	"backhand/proxy/internal/message/headers"
)

// A request of a resumable upload appends its body at Upload-Offset. So one of unknown length can
// be sent as several that each have a length, which every server reads. The server rejects a wrong
// offset, so no failure of a part can lose or repeat data unnoticed.

const (
	// maxPartBytes is the size at which a part is sent although the client has not paused.
	maxPartBytes = 16 << 20
	// maxPartCookies is how many of the newest cookies of the parts reach the client.
	maxPartCookies = 8
)

// sendPart sends b.spooled as a request of its own, if b.sendsParts is set. If a member accepts it,
// the client's request is changed to begin after it. Otherwise the body is buffered whole from then
// on, and the client gets the response to that.
func (b *requestBody) sendPart() (isAccepted bool) {
	x, size := b.x, b.spooled.Size()
	if !b.sendsParts || size == 0 {
		return false
	}
	b.sendsParts = x.newPartExchange().runPart(&b.partCookies)
	if !b.sendsParts {
		return false
	}
	b.spooled.Close()
	b.bytesRead -= size
	b.bytesInParts += size
	offset, _ := classify.UploadOffset(&x.req)
	for i := range x.req.Fields {
		switch f := &x.req.Fields[i]; {
		case headers.EqualFold(f.Name, "upload-offset"):
			f.Value = strconv.AppendUint(nil, offset+uint64(size), 10)
		case headers.EqualFold(f.Name, "upload-length"):
			f.Named = true // not forwarded, because tus lets a client declare it only once
		}
	}
	return true
}

// newPartExchange returns a copy of the exchange whose whole body is x.body.spooled. It does not
// depend on the client, which may be gone, and is not reported to Config.Done.
func (x *exchange) newPartExchange() *exchange {
	part := &exchange{requestState: x.requestState, req: x.req}
	part.timeouts.totalDeadline = x.timeouts.totalDeadline
	part.downstream = &subrequestClient{downstream: x.downstream}
	part.routingCookies = x.routingCookies.clone()
	part.countedInFlight, part.openElement = false, nil
	part.outcome.ID = requestID(x)
	file := x.body.spooled
	part.body = requestBody{x: part, clientSending: true, spooled: file, bytesRead: file.Size(), err: io.EOF}
	part.req.Fields = slices.Clone(x.req.Fields)
	for i := range part.req.Fields {
		if f := &part.req.Fields[i]; headers.EqualFold(f.Name, "upload-complete") {
			f.Value = []byte("?0")
		}
	}
	part.setKnownLength()
	return part
}

// runPart sends the request, and reports whether it was a success. Of the response, it keeps only
// the cookies, which the client gets with the last one.
func (x *exchange) runPart(cookies *[]h1.Field) (isAccepted bool) {
	defer func() {
		x.timeouts.stopWatch()
		x.releaseRetryBudget()
		putResponse(x.res)
	}()
	if err := x.tryMembers(); err != nil {
		return false
	}
	x.status = x.res.Status
	_, hasOffset := x.res.Lookup("Upload-Offset")
	for _, f := range x.res.Fields {
		if f.ID == h1.SetCookie {
			*cookies = append(*cookies, h1.Field{Name: []byte("Set-Cookie"), Value: slices.Clone(f.Value), ID: f.ID})
		}
	}
	*cookies = (*cookies)[max(0, len(*cookies)-maxPartCookies):]
	x.at.endWithoutBody()
	return x.status/100 == 2 && (hasOffset || x.outcome.Forward == "") // not a maintenance page
}
