//! Tests against real servers.
//!
//! The tests that apply to every broker are functions in the modules that `common_broker_tests!`
//! names. The file of each broker uses that macro, and adds its own tests.

mod auth;
mod auth_backoff;
mod batches;
mod chaos;
mod cloudevents;
mod common;
mod connections;
mod debezium;
mod exim;
mod host_names;
mod kafka;
mod kafka_cluster;
mod kafka_mock;
mod kafka_producer;
mod kafka_records;
mod nats;
mod operator;
mod outbound_proxy;
mod rabbitmq;
mod redis;
mod redis_writes;
mod runs;
mod smtp;
mod tokens;

/// Defines the tests that all brokers share, for one protocol.
macro_rules! common_broker_tests {
    ($protocol:expr) => {
        super::common_broker_tests!(
            $protocol,
            common::a_message_arrives_with_its_id_key_and_headers,
            common::a_binary_payload_arrives_with_its_content_type,
            common::a_cut_between_send_and_confirmation_causes_at_most_duplicates_with_the_same_id,
            common::each_replay_is_stored_again_with_the_same_id,
            common::a_recreated_destination_gets_its_messages,
            common::a_message_to_a_forbidden_destination_waits_while_others_are_delivered,
            common::a_private_address_is_not_dialled_unless_it_is_allowed,
            batches::each_message_of_a_batch_gets_its_own_result,
            batches::a_batch_whose_confirmations_are_lost_is_sent_again,
            runs::a_run_is_stored_in_order_and_ends_at_a_refused_message,
            connections::a_closed_or_silent_connection_fails_no_send,
            connections::an_old_connection_is_replaced_without_a_failed_send,
            cloudevents::a_cloudevent_arrives_as_the_binding_says,
            auth::certificates_and_passwords_are_checked,
            auth_backoff::a_rejected_password_is_tried_rarely_and_a_changed_one_at_once
        );

        #[test]
        fn chaos_loses_nothing() {
            super::chaos::on_one_broker($protocol);
        }
    };
    ($protocol:expr, $($module:ident::$behaviour:ident),*) => {
        $(#[test]
        fn $behaviour() {
            let peer = crate::servers::TestBroker::shared($protocol);
            super::$module::$behaviour(&peer);
        })*
    };
}
use common_broker_tests;
