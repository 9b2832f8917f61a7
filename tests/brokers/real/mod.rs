//! Tests with servers. `each.rs`, `batches.rs`, `connections.rs`, `events.rs`, `logins.rs` and `chaos.rs` hold the behaviours of all brokers.

mod batches;
mod chaos;
mod connections;
mod debezium;
mod each;
mod events;
mod exim;
mod kafka;
mod kafka_cluster;
mod kafka_mock;
mod kafka_producer;
mod kafka_records;
mod logins;
mod names;
mod nats;
mod operator;
mod outbound_proxy;
mod rabbitmq;
mod redis;
mod rejected_logins;
mod smtp;
mod tokens;

/// Makes a test of each behaviour that all brokers share.
macro_rules! as_every_broker {
    ($protocol:expr) => {
        super::as_every_broker!(
            $protocol,
            each::a_message_arrives_with_its_id_key_and_headers,
            each::a_binary_payload_arrives_with_its_content_type,
            each::a_cut_between_send_and_confirmation_repeats_the_id_at_most,
            each::a_recreated_destination_gets_its_messages,
            each::a_message_without_the_right_waits_and_others_pass,
            each::a_private_address_is_not_dialled_unless_it_is_allowed,
            batches::each_message_of_a_batch_gets_its_own_result,
            batches::a_batch_whose_confirmations_are_lost_is_sent_again,
            connections::a_closed_or_silent_connection_fails_no_send,
            connections::an_old_connection_is_replaced_without_a_failed_send,
            events::a_cloudevent_arrives_as_the_binding_says,
            logins::certificates_and_passwords_are_checked,
            rejected_logins::a_rejected_password_is_tried_rarely_and_a_changed_one_at_once
        );

        #[test]
        fn chaos_loses_nothing() {
            super::chaos::on_one_broker($protocol);
        }
    };
    ($protocol:expr, $($module:ident::$behaviour:ident),*) => {
        $(#[test]
        fn $behaviour() {
            let peer = crate::servers::Peer::shared($protocol);
            super::$module::$behaviour(&peer);
        })*
    };
}
use as_every_broker;
