// Package bare has what a plugin does that calls Handle nowhere.
package bare

import (
	_ "outboxd"
	exported "outboxd/gen/export_outboxd_plugin_handler"
)

// Handle is taken before another package sets it: Go initialises packages by the order of their paths.
var Handle = exported.Handle
