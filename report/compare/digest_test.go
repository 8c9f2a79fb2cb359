package compare

import "rmqbench/report/tty"

// Text returns the whole document, of which Summary shows a part.
func (c *Comparison) Text(o tty.Options) string { return c.newDocument().Text(o, nil) }
