//! Finding a user's home directory in a container.

use container_executor::container_files::home_from_passwd;

#[test]
fn a_users_home_is_in_the_list_by_name_or_number() {
    let users = "root:x:0:0:root:/root:/bin/sh\nme:x:1000:1000::/home/me:/bin/sh\nno:x:5\n";
    assert_eq!(home_from_passwd(users, "0").as_deref(), Some("/root"));
    assert_eq!(home_from_passwd(users, "me").as_deref(), Some("/home/me"));
    assert_eq!(home_from_passwd(users, "1000").as_deref(), Some("/home/me"));
    assert_eq!(home_from_passwd(users, "no"), None);
    assert_eq!(home_from_passwd(users, "ghost"), None);
}
