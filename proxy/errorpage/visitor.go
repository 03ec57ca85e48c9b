package errorpage

import (
	"fmt"
	"html"
	"net/http"
)

// Markup begins each of the agent's own pages for visitors, which need no other file.
const Markup = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<link rel="icon" href="data:,">
`

// BodyTag follows Markup and the title.
const BodyTag = `<body style="font: 1.1rem/1.5 system-ui, sans-serif; margin: 30vh 1.5rem 0; text-align: center">` + "\n"

// ForVisitor returns the page for one of the agent's own errors. It names no farm and no setting;
// the request ID leads the operator to those.
func ForVisitor(status int, requestID string) *Page {
	title, advice := "This site is having trouble", "Please try again in a few minutes."
	switch {
	case status == http.StatusUnauthorized:
		title, advice = "Please sign in", "This page needs a user name and a password. Reload it to enter them."
	case status == http.StatusForbidden:
		title, advice = "Access is not allowed", "If you think that this is a mistake, contact the site's owner."
	case status == http.StatusNotFound, status == http.StatusMisdirectedRequest:
		title, advice = "This page does not exist", "Please check the address."
	case status == http.StatusRequestEntityTooLarge:
		title, advice = "That is too large", "Please go back, and send a smaller file."
	case status == http.StatusTooManyRequests:
		title, advice = "Too many requests", "Please wait a moment, and reload the page."
	case status < http.StatusInternalServerError:
		title, advice = "That did not work", "Please check the address, or go back and try again."
	}
	return newVisitorPage(title, advice, fmt.Sprintf("Error %d<br>Request ID: %s", status, html.EscapeString(requestID)))
}

// ForMaintenance returns the page of a site that its operator has closed.
func ForMaintenance() *Page {
	return newVisitorPage("We will be back soon", "This site is closed for maintenance. Please try again later.", "")
}

func newVisitorPage(title, advice, smallPrint string) *Page {
	body := fmt.Appendf(nil, Markup+"<title>%s</title>\n"+BodyTag+`<h1 style="font-size: 1.5rem">%[1]s</h1>
<p>%s</p>
<p style="font-size: .8rem; opacity: .7">%s</p>
`, title, advice, smallPrint)
	return &Page{ContentType: "text/html; charset=utf-8", Body: body}
}
