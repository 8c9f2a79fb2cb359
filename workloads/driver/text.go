package driver

import "rmqbench/internal/i18n"

// Text is a text for the user, such as the reason why a feature is not supported. The zero Text means "none".
type Text = i18n.Message

// PlainText returns a Text that reads the same in every language.
func PlainText(text string) Text { return i18n.Plain(text) }
