package protocol

// UserRequestHeader is the header of AUTH_CREATE_USER, AUTH_UPDATE_USER, AUTH_DELETE_USER and AUTH_GET_USER (Java:
// CreateUserRequestHeader and others).
type UserRequestHeader struct {
	Username string `field:"username"`
}

// ListUsersRequestHeader is the header of AUTH_LIST_USER.
type ListUsersRequestHeader struct {
	Filter Optional[string] `field:"filter"` // part of a name
}

// ACLRequestHeader is the header of AUTH_CREATE_ACL, AUTH_UPDATE_ACL and AUTH_GET_ACL (Java: CreateAclRequestHeader
// and others).
type ACLRequestHeader struct {
	Subject string `field:"subject"` // User:NAME
}

// DeleteACLRequestHeader is the header of AUTH_DELETE_ACL.
type DeleteACLRequestHeader struct {
	Subject    string `field:"subject"`
	PolicyType string `field:"policyType,omitzero"`
	Resource   string `field:"resource,omitzero"` // empty: all
}

// ListACLsRequestHeader is the header of AUTH_LIST_ACL.
type ListACLsRequestHeader struct {
	SubjectFilter  Optional[string] `field:"subjectFilter"`
	ResourceFilter Optional[string] `field:"resourceFilter"`
}

// CreateAccessConfigRequestHeader is the header of UPDATE_AND_CREATE_ACL_CONFIG (ACL 1.0, up to RocketMQ 5.3.2).
type CreateAccessConfigRequestHeader struct {
	AccessKey          string `field:"accessKey"`
	SecretKey          string `field:"secretKey"`
	Admin              bool   `field:"admin"`
	WhiteRemoteAddress string `field:"whiteRemoteAddress,omitzero"`
	DefaultTopicPerm   string `field:"defaultTopicPerm,omitzero"`
	DefaultGroupPerm   string `field:"defaultGroupPerm,omitzero"`
	TopicPerms         string `field:"topicPerms,omitzero"`
	GroupPerms         string `field:"groupPerms,omitzero"`
}

// DeleteAccessConfigRequestHeader is the header of DELETE_ACL_CONFIG (ACL 1.0).
type DeleteAccessConfigRequestHeader struct {
	AccessKey string `field:"accessKey"`
}

// UpdateGlobalWhiteAddrsConfigRequestHeader is the header of UPDATE_GLOBAL_WHITE_ADDRS_CONFIG (ACL 1.0).
type UpdateGlobalWhiteAddrsConfigRequestHeader struct {
	GlobalWhiteAddrs string `field:"globalWhiteAddrs"`
	ACLFileFullPath  string `field:"aclFileFullPath"`
}
