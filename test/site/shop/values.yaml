who: first
sale: true
