package compare

import (
	"math"

	"rmqbench/report/internal/present"
	"rmqbench/results"
)

// Data is a comparison for other programs, to be encoded as JSON.
type Data struct {
	Result      results.Result   `json:"result,omitempty"`
	Conclusion  string           `json:"conclusion"`
	Warnings    []string         `json:"warnings"`
	Variants    []string         `json:"variants"` // the first is the base
	Differences []DifferenceData `json:"differences"`
}

// DifferenceData is a Difference in which numbers that are unbounded or unknown are nil, because JSON has no infinity.
type DifferenceData struct {
	Metric     string     `json:"metric"`
	Unit       string     `json:"unit"`
	Better     string     `json:"better"`
	Variant    string     `json:"variant"`
	BaseMedian *float64   `json:"baseMedian"`
	Median     *float64   `json:"median"`
	BaseValues []*float64 `json:"baseValues"`
	Values     []*float64 `json:"values"`
	Ratio      *float64   `json:"ratio"`
	RatioLow   *float64   `json:"ratioLow"`
	RatioHigh  *float64   `json:"ratioHigh"`
	P          *float64   `json:"p"`
	Detectable *float64   `json:"detectable"`
	Result     string     `json:"result"`
}

// Data returns the conclusion and all differences. result is the verdict on the runs, and may be empty.
func (c *Comparison) Data(result results.Result) Data {
	out := Data{
		Result:      result,
		Conclusion:  c.Conclusion(),
		Warnings:    append([]string{}, c.Warnings()...),
		Differences: []DifferenceData{},
	}

	out.Variants = present.Map(c.variants, labelOf)

	for _, d := range c.Differences() {
		ratio, low, high := d.exportedRatio()
		out.Differences = append(out.Differences, DifferenceData{
			Metric:     d.Metric.Name,
			Unit:       d.Metric.Unit,
			Better:     d.Metric.Better.String(),
			Variant:    d.Variant,
			BaseMedian: present.Finite(d.Base),
			Median:     present.Finite(d.Other),
			BaseValues: present.Map(d.BaseRuns, present.Finite),
			Values:     present.Map(d.Runs, present.Finite),
			Ratio:      present.Finite(ratio),
			RatioLow:   present.Finite(low),
			RatioHigh:  present.Finite(high),
			P:          present.Finite(d.P),
			Detectable: present.Finite(d.Detectable),
			Result:     d.Result.String(),
		})
	}

	return out
}

// exportedRatio returns the ratio and the ends of its interval, with +Inf for those that are not known.
func (d Difference) exportedRatio() (ratio, low, high float64) {
	switch unknown := math.Inf(1); {
	case math.IsInf(max(d.Base, d.Other), 1):
		return unknown, unknown, unknown
	case !d.HasInterval():
		return d.Ratio, unknown, unknown
	}
	return d.Ratio, d.Low, d.High
}
