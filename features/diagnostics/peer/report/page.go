package report

import (
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"fmt"
	"html/template"
	"io"
)

var (
	//go:embed assets/page.html
	pageTemplate string
	//go:embed assets/page.css
	style string
	//go:embed assets/widgets.js
	widgetsScript string
	//go:embed assets/charts.js
	chartsScript string
	//go:embed assets/page.js
	pageScript string
)

// Write writes the page. It passes all free text through redact, and does not modify in.
func Write(w io.Writer, in Input, redact func(string) string) error {
	page, err := template.New("report").Parse(pageTemplate)
	if err != nil {
		return fmt.Errorf("parse the report's template: %w", err)
	}
	data := newPageData(in)
	data.scrub(redact)
	script := widgetsScript + chartsScript + pageScript
	policy := fmt.Sprintf("default-src 'none'; script-src %s; style-src %s; base-uri 'none'; form-action 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
		hashSource(script), hashSource(style))
	if err := page.Execute(w, map[string]any{"Policy": policy, "Style": template.CSS(style), "Script": template.JS(script), "Data": data}); err != nil {
		return fmt.Errorf("write the report: %w", err)
	}
	return nil
}

// hashSource returns the Content Security Policy source that allows an inline element with exactly this content.
func hashSource(content string) string {
	sum := sha256.Sum256([]byte(content))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}
