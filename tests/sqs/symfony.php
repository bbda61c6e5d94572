<?php
// SPDX-License-Identifier: Apache-2.0
//
// php symfony.php DSN: passes one message through Symfony Messenger's SQS transport, and prints it.
declare(strict_types=1);

require 'Symfony/Component/Messenger/Bridge/AmazonSqs/autoload.php';

use Symfony\Component\Messenger\Bridge\AmazonSqs\Transport\Connection;

$connection = Connection::fromDsn($argv[1], ['wait_time' => 1]);
$connection->setup();
$connection->send('<a> & b', ['type' => 'Note']);
do {
    $message = $connection->get();
} while ($message === null);
$connection->delete($message['id']);
echo json_encode([$message['body'], $message['headers']]), "\n";
