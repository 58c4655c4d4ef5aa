# says: missing property 'from'
mirrors: [{name: old}]
