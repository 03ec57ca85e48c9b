package candidacy

import "backhand/gossip/node"

// SessionOwner returns the candidate or draining member of req.Farm in which a bySession step of
// the chain finds the request's session, or nil. It does not run the chain.
func (c *Chain) SessionOwner(req *Request) *node.Member {
	for i := range c.steps {
		if s := c.steps[i].sessionMatcher; s != nil {
			if m := s.findOwner(req, req.farm().Candidates); m != nil {
				return m
			}
		}
	}
	return nil
}
