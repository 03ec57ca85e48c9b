// Package candidacytest helps test candidacy functions. It builds small clusters from text and
// requests for them, and [Check] verifies the contract of [candidacy.Func].
//
// A cluster description has one member or farm per line: its name, followed by the attributes that
// differ from those of an idle, healthy node:
//
//	self www1 load=0.2
//	www2 age=7s load=3 idle=93%
//	www3 state=draining
//	www4 down=refused
//	physical app1 url=http://10.0.0.21:8080 outstanding=2 stat.queue=3
//	physical app2 off=disks
//	farm reports down forward_down=http://sorry.example.com/
//
// The package never reads the clock. Ages are relative to [Now].
package candidacytest
