// Package pace has the helpers for waiting, and for limiting how often something is logged.
package pace
