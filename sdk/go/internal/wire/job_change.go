package wire

// DecodeApplied decodes the field applied of a TJobChange.
func DecodeApplied(reply Reply) (bool, error) {
	return result(reply, func(d *decoder) (isApplied bool) {
		d.fields(func(id int) {
			if id == JobChangeApplied {
				isApplied = d.bool()
			}
		})
		return isApplied
	})
}
