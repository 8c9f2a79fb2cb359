package derive

import (
	"math"
	"slices"
	"sort"

	"rmqbench/workloads"
)

const (
	minExponent = 0.3 // below it, chance explains the differences between the most frequent keys
	maxKeyCount = 100_000_000
)

// fitKeys returns the distribution of keys that fits how often each key appeared in a sample.
func fitKeys(counts []int) workloads.Keys {
	slices.SortFunc(counts, func(a, b int) int { return b - a })
	n := 0
	for _, c := range counts {
		n += c
	}

	if areDistinct := len(counts) >= n-n/200; areDistinct {
		return workloads.Keys{Kind: workloads.KeySequential}
	}

	k := workloads.Keys{Kind: workloads.KeyUniform}
	if s := fitExponent(counts); s >= minExponent {
		k.Kind = workloads.KeyZipf
		k.S = min(s, 10)
	}

	// The sample misses rare keys, so the count is the one that would give as many distinct keys as it has.
	k.Count = len(counts) + sort.Search(maxKeyCount, func(more int) bool {
		return expectDistinct(len(counts)+more, k.S, n) >= float64(len(counts))-0.5
	})
	return k
}

// fitExponent returns the slope of log(count) over log(rank), negated, by least squares. It uses the keys that are frequent
// enough for their rank to be meaningful, and returns 0 if there are not two of them. counts is in descending order.
func fitExponent(counts []int) float64 {
	const minCount, maxRank = 10, 100
	var n, sumX, sumY, sumXX, sumXY float64
	for i, count := range counts[:min(len(counts), maxRank)] {
		if count >= minCount {
			x := math.Log(float64(i + 1))
			y := math.Log(float64(count))
			n++
			sumX += x
			sumY += y
			sumXX += x * x
			sumXY += x * y
		}
	}

	if n < 2 {
		return 0
	}
	return -(n*sumXY - sumX*sumY) / (n*sumXX - sumX*sumX)
}

// expectDistinct returns the expected number of distinct keys among n draws from a Zipf distribution with count keys. An
// exponent of 0 is the uniform distribution. Keys whose ranks are within 1% of each other are taken together.
func expectDistinct(count int, exponent float64, n int) (distinct float64) {
	eachBand := func(f func(keys, weight float64)) {
		for rank := 1; rank <= count; {
			keys := min(1+rank/100, count-rank+1)
			f(float64(keys), math.Pow(float64(rank)+float64(keys-1)/2, -exponent))
			rank += keys
		}
	}

	total := 0.
	eachBand(func(keys, weight float64) { total += keys * weight })
	eachBand(func(keys, weight float64) { distinct -= keys * math.Expm1(-float64(n)*weight/total) })
	return distinct
}
