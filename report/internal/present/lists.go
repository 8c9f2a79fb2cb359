package present

// Map returns f of each element, in order.
func Map[T, V any](all []T, f func(T) V) (values []V) {
	for _, one := range all {
		values = append(values, f(one))
	}
	return values
}

// Group groups elements by a key. The groups are in the order of their first elements, and none is empty.
func Group[T any](all []T, key func(T) string) (groups [][]T) {
	index := map[string]int{}
	for _, one := range all {
		k := key(one)
		if _, known := index[k]; !known {
			index[k] = len(groups)
			groups = append(groups, nil)
		}
		groups[index[k]] = append(groups[index[k]], one)
	}

	return groups
}

// Distinct returns the keys of the elements without repetitions, in the order of their first appearance.
func Distinct[T any](all []T, key func(T) string) []string {
	return Map(Group(all, key), func(group []T) string { return key(group[0]) })
}
