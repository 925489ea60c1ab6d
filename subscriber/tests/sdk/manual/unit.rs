use hqueue::tasks::Tasks;

use super::{Mail, SEND_MAIL, send_mail, sign_up};

#[tokio::test]
async fn a_new_customer_gets_two_mails() {
    let (tasks, recording) = Tasks::recording();
    sign_up(&tasks, "acme").await.unwrap();
    assert_eq!(recording.jobs().len(), 2);
    assert_eq!(recording.jobs()[0].arguments["to"], "acme@example.com");
}

#[tokio::test]
async fn a_mail_is_sent() {
    let mail = Mail { to: "a@example.com".into() };
    SEND_MAIL.call(&mail, send_mail).await.unwrap();
}
