package route

import (
	"time"

	"backhand/candidacy"
	"backhand/proxy/internal/routing/filter/forwardauth"
	"backhand/proxy/internal/routing/filter/header"
)

// ForwardAuth lets an external service decide on each request. A 2xx response admits the request,
// and any other response goes to the client.
type ForwardAuth struct {
	Farm   string           // of the service
	Chain  *candidacy.Chain // chooses its member
	Host   string           // the Host header for the service
	Target string           // the path and query for the service

	// CopyHeaders are copied from a 2xx response into the request. Except for Authorization, they
	// are removed from the requests of all clients, on every route of the site.
	CopyHeaders []string
	// RequestFields change the headers that the service receives.
	RequestFields []Field
	// Login is a URL with placeholders, to which a 401 redirects browsers. "" passes the 401 on.
	Login   string
	Timeout time.Duration // for the whole request to the service; 0: 10 s
	// AllowAmbiguousPaths admits paths that the service and a member may read differently, such as
	// those with %2F. That is safe if the service's decision does not depend on the path.
	AllowAmbiguousPaths bool
}

// Check validates the settings other than Farm and Chain. It names the invalid one as the
// configuration file does.
func (a *ForwardAuth) Check() (setting string, err error) {
	s := forwardauth.Settings{Host: a.Host, Target: a.Target, CopyHeaders: a.CopyHeaders, Login: a.Login}
	for _, f := range a.RequestFields {
		s.RequestHeaders = append(s.RequestHeaders, header.Field(f))
	}
	return forwardauth.Check(s)
}
