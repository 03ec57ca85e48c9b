package proxy

import (
	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
	"backhand/proxy/internal/hop"
)

// loadName is the name of the field that tellLoad adds.
var loadName = []byte(hop.HeaderLoad)

// tellLoad adds to a response that goes back over a hop how busy our origin is now. The request counts itself, as long as
// its last byte was not passed on.
//
// The load is said with whatever goes back over a believed hop, refusals and answers of our own included, but not with interim
// responses. Chains of our own hear that of our own origin just so, with each of its responses.
func (x *exchange) tellLoad() {
	x.load = x.load[:0]
	if x.hop == nil {
		return
	}
	o := x.site.origin(x.hop.Farm)
	if o == nil {
		return
	}
	load := x.ownLoad(o)
	if _, current := x.req.Lookup(hop.HeaderKind); !current {
		load = o.Meter.Load(x.now) // the front does not judge health
	}
	x.load = hop.AppendLoad(x.load, load)
	x.res.Fields = append(x.res.Fields, h1.Field{Name: loadName, Value: x.load}) // without ID, as all that we add ourselves
}

// ownLoad returns how busy our own origin is now. Chains of our own hear it, as they hear what other members say.
func (x *exchange) ownLoad(o *Origin) node.Load {
	l := o.Meter.WorkLoad(x.now)
	if m := x.at.member; m != nil && m.Self {
		m.Live.Heard(l, x.now)
	}
	return l
}

// heardLoad returns what an agent says of its load with its response. What is malformed says nothing.
func (at *attempt) heardLoad() (l node.Load, ok bool) {
	res := at.x.res
	if !at.believed || !res.Has(h1.BackhandLoad) {
		return node.Load{}, false
	}
	line, one := headers.Single(&res.Section, h1.BackhandLoad)
	if !one {
		return node.Load{}, false
	}
	return hop.ParseLoad(headers.UnsafeString(line))
}

// hear notes what the member says of its load, while the request still counts as under way on both sides.
func (at *attempt) hear() {
	if at.origin != nil && at.x.hop == nil {
		at.x.ownLoad(at.origin)
		return
	}
	if l, ok := at.heardLoad(); ok {
		at.live.Heard(l, at.x.now)
	}
}
