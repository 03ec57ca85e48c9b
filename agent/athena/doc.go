// Package athena implements mod_athena's HTTP API. Programs use it to ask which member of a farm to
// use, inspect farms, physicals and the agent, push statistics and set states. The package handles
// paths, query syntax, field codes and responses. An [Engine] chooses members and applies updates.
//
// The API reference is contrib/docs/reference/athena-api.md.
//
// # The format of mirroring
//
// The body is a JSON list of at most 1,000 objects and 1 MiB:
//
//	POST mirror/farm
//	[{"name":"reports","members":["app01","app02"],
//	  "on_off":{"state":"off","why":"new disk","by":"10.0.0.7","age":12.5,
//	            "counter":1790000000000,"node":"0f...5e"}}]
//
//	POST mirror/phys
//	[{"name":"app01","age":1.5,"stats":[{"name":"load1","value":0.4,"age":1.5}],
//	  "up_down":{"state":"down","why":"no route","by":"10.0.0.8","age":3,
//	             "counter":1790000000001,"node":"0f...5e"}}]
//
// The optional "members" lists the sender's servers for comparison. "on_off" and "up_down" are
// absent if they were never set. "by" says who set a state, "counter" is its version, at least the
// Unix time in milliseconds, and "node" is the id of the node that received the change. Each "age"
// is in seconds. "why" and "by" have at most 64 bytes.
//
// As JSON, the response is {"engine":"...","listed":2,"differences":[...]}. "engine" changes when
// the target restarts and loses its statistics, and "listed" counts the entities that the target
// knows.
package athena
