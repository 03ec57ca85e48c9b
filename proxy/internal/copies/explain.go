package copies

import (
	"cmp"
	"fmt"
	"time"
)

const whyUnpublished = "it is not in the sitemap or in check_pages, no copy embeds it, and no response " +
	"has marked it as public in Cache-Control"

// Explain says whether a URL has a copy, and if not, why. It changes nothing.
func (s *Store) Explain(r Request) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := r.Key
	e := s.entries[k]
	if !k.IsPage && !e.hasCopy() { // the question rarely has a browser's Accept
		k.IsPage = true
		e = cmp.Or(s.entries[k], e)
	}
	own, other := s.readDemand(r.Key), s.readDemand(k)
	switch flaw := cmp.Or(own.flaw, other.flaw); {
	case e == nil && flaw != noFlaw:
		return "none, because " + flawRefusals[flaw].Error()
	case !e.isCrowded(r.Start) && !own.isPublic && !other.isPublic && !s.isPublished(r.Key, e) && !s.isPublished(k, e):
		return "none, because " + whyUnpublished
	case e == nil && !own.isNominated && !other.isNominated:
		return "none, because fewer than two networks have asked this agent for the URL, and it has not taken it from a sitemap so far"
	case e == nil:
		return "none yet; the agent fetches it after a browser has got it, if the memory allows"
	case s.findForward(e, r.Start) != nil:
		return "a redirect that leads to the copy of " + e.forward.to.Host + e.forward.to.Target
	case e.source != nil && !s.hasRoomFor(e):
		return "none, because the memory for the sitemap's pages is full"
	case e.copy == nil && e.whyMissing == "":
		return "none yet; the agent fetches it as its share of the time allows"
	case e.copy == nil:
		return "none, because " + e.whyMissing
	case e.isWithheld:
		return "withheld until an anonymous request gets the page, because it may have been withdrawn"
	case r.IsOut:
		return "withheld, because the farm is drained or off"
	case e.key.IsPage != e.copy.isHTML():
		return "none for an outage, because it has the type " + e.copy.mediaType
	}
	age := r.Start.Sub(e.copy.at).Round(time.Second)
	if age > r.Keep {
		return fmt.Sprintf("none, because the last one is %v old", age)
	}
	if name := e.copy.findVariant(r.Head, isToleratedInOutage); name != "" {
		return "none for this request, because the response has Vary: " + name
	}
	text := fmt.Sprintf("%v old", age)
	if why := s.explainCrowd(e, r); why != "" {
		return text + "; not for a crowd, because " + why
	}
	if name := s.farmOf(k).personalHeader; name != "" {
		text += "; in the last queue, requests with the header " + name + " could not get a copy"
	}
	return text
}

// readDemand returns the demand for a key, or the zero value.
func (s *Store) readDemand(k Key) demand {
	if s.demand == nil {
		return demand{}
	}
	if d, tag := s.findDemand(k); d.tag == tag {
		return *d
	}
	return demand{}
}

func (s *Store) explainCrowd(e *entry, r Request) string {
	switch name := findPersonalHeader(r.Head); {
	case r.IsGuarded:
		return "an access rule admits only known clients"
	case name != "":
		return "the request has the header " + name
	case e.crowd != nil:
		return cmp.Or(e.copy.whyPersonal, e.crowd.whyNot)
	}
	return e.copy.whyPersonal
}
