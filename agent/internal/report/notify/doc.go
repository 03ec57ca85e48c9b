// Package notify tells the operator when a problem begins, and when an outage ends.
//
// There is no leader. Each agent judges its own view, and announces in gossip notes which problems
// it sees, which have been reported, and whether it is about to send a message. Of several agents
// that want to send, the one with the lowest ID does, and the next one takes over if it fails.
// Fronts get a head start. A healthy cluster exchanges no notes.
//
//	component.go starts and stops the notifier with the configuration
//	assess.go    the keys of the alerts in a status view
//	message.go   the text of messages
//	notifier.go  when a message is due, and which agent sends it
//	note.go      the format of the notes
//	deliver.go   webhooks and programs
package notify
