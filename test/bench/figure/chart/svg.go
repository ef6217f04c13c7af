package main

import (
	"errors"
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
	"unicode/utf8"
)

// Sizes are in pixels.
const (
	margin     = 16
	headHeight = 96 // title, subtitle and column headings
	rowHeight  = 24
	barHeight  = 14
	footHeight = 52 // axis labels and axis title
	plotWidth  = 280
	ratioWidth = 52 // the label after the longest bar
	charWidth  = 7  // enough for an average character of a wide sans-serif font at 13 px
)

// The chart paints its own background, so it is legible even if the page does not follow the reader's color scheme.
const style = `<style>
text{font-family:Helvetica,Arial,sans-serif;font-size:13px;fill:#1f2328}
.title{font-size:16px;font-weight:bold}.ratio{font-weight:bold}.note{fill:#555d66}
.background{fill:#ffffff}.grid{stroke:#dde1e5}.parity{stroke:#555d66}.better{fill:#1f6fc4}.worse{fill:#c4550a}
@media (prefers-color-scheme:dark){
text{fill:#e8edf2}.note{fill:#a9b2bc}
.background{fill:#14181d}.grid{stroke:#333a42}.parity{stroke:#a9b2bc}.better{fill:#5aa7f5}.worse{fill:#f59a4e}
}
</style>
`

// drawChart returns a chart with one bar for each figure that has a ratio. The figures have different units, and
// their ratios span orders of magnitude, so the bars show the ratios on a logarithmic axis and start at 1.
func drawChart(r results) (string, error) {
	figures := slices.DeleteFunc(slices.Clone(r.Figures), func(f result) bool { return floatOrZero(f.Ratio) <= 0 })
	if len(figures) == 0 {
		return "", errors.New("no figure has a ratio")
	}
	subtitle := "How many times better Tripod is than " + r.Other + ". A higher ratio is better."
	lowest, highest, nameWidth, figuresWidth, figuresHeading := 1.0, 2.0, 0, 0, "Tripod"
	var description []string
	for _, f := range figures {
		lowest, highest = min(lowest, floatOrZero(f.Ratio)), max(highest, floatOrZero(f.Ratio))
		nameWidth = max(nameWidth, textWidth(f.Name))
		if f.Peer != "" {
			figuresHeading = "Tripod vs. other"
		}
		figuresWidth = max(figuresWidth, textWidth(figuresLabel(f)), textWidth(figuresHeading))
		description = append(description, fmt.Sprintf("%s: %s.", f.Name, f.Ratio))
	}
	plotLeft := margin + nameWidth + 12
	x := func(ratio float64) float64 {
		return float64(plotLeft) + plotWidth*math.Log(ratio/lowest)/math.Log(highest/lowest)
	}
	width := max(plotLeft+plotWidth+ratioWidth+figuresWidth+margin, textWidth(subtitle)+2*margin)
	bottom := headHeight + len(figures)*rowHeight

	var b strings.Builder
	text := func(x float64, y int, anchor, class, content string) {
		fmt.Fprintf(&b, `<text x="%.1f" y="%d" text-anchor="%s" class="%s">%s</text>`+"\n", x, y, anchor, class, html.EscapeString(content))
	}
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" role="img" aria-labelledby="title description">`+"\n", width, bottom+footHeight)
	fmt.Fprintf(&b, "<title id=\"title\">%s</title>\n", html.EscapeString(r.Title))
	fmt.Fprintf(&b, "<desc id=\"description\">%s</desc>\n", html.EscapeString("Bar chart. "+subtitle+" "+strings.Join(description, " ")))
	b.WriteString(style + `<rect class="background" width="100%" height="100%" rx="6"/>` + "\n")
	text(margin, 30, "start", "title", r.Title)
	text(margin, 52, "start", "note", subtitle)
	text(float64(width-margin), headHeight-10, "end", "note", figuresHeading)
	text(x(1), headHeight-10, "middle", "note", "equal")
	for _, tick := range axisTicks(lowest, highest) {
		// Grid lines would cross the labels of the bars, so only the line at 1 has the full height.
		class, top := "grid", bottom
		if tick == 1 {
			class, top = "parity", headHeight-4
		}
		fmt.Fprintf(&b, `<path class="%s" d="M%.1f %dV%d"/>`+"\n", class, x(tick), top, bottom+6)
		text(x(tick), bottom+20, "middle", "note", fmt.Sprintf("%g×", tick))
	}
	fmt.Fprintf(&b, `<path class="grid" d="M%d %dh%d"/>`+"\n", plotLeft, bottom, plotWidth)
	text(float64(plotLeft+plotWidth/2), bottom+40, "middle", "note", "Ratio (logarithmic scale)")
	for i, f := range figures {
		top := headHeight + i*rowHeight + (rowHeight-barHeight)/2
		baseline := top + barHeight - 2
		class, left, right := "better", x(1), x(floatOrZero(f.Ratio))
		if right < left {
			class, left, right = "worse", right, left
		}
		text(float64(plotLeft-12), baseline, "end", "name", f.Name)
		fmt.Fprintf(&b, `<rect class="%s" x="%.1f" y="%d" width="%.1f" height="%d"/>`+"\n", class, left, top, right-left, barHeight)
		text(right+6, baseline, "start", "ratio", formatWithUnit(f.Ratio, "")+"×")
		if label := figuresLabel(f); label != "" {
			text(float64(width-margin), baseline, "end", "note", label)
		}
	}
	return b.String() + "</svg>\n", nil
}

// figuresLabel returns the absolute figures that are known, with their unit.
func figuresLabel(f result) string {
	if f.Ours == "" || f.Peer == "" {
		return formatWithUnit(f.Ours, f.Unit)
	}
	return formatWithUnit(f.Ours, "") + " vs. " + formatWithUnit(f.Peer, f.Unit)
}

func textWidth(s string) int { return charWidth * utf8.RuneCountInString(s) }

// axisTicks returns round values from lowest to highest. A wide range gets only the powers of ten.
func axisTicks(lowest, highest float64) []float64 {
	steps := []float64{1, 2, 3, 5}
	if highest/lowest > 30 {
		steps = steps[:1]
	}
	var out []float64
	for exponent := int(math.Floor(math.Log10(lowest))); math.Pow10(exponent) <= highest; exponent++ {
		for _, step := range steps {
			tick := step * math.Pow10(exponent)
			if exponent < 0 {
				tick = step / math.Pow10(-exponent) // 3 * 0.1 would print as 0.30000000000000004
			}
			if tick >= lowest && tick <= highest {
				out = append(out, tick)
			}
		}
	}
	return out
}
