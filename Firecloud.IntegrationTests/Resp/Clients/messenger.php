<?php
// Usage: php -d zend.assertions=1 messenger.php PORT. Checks Symfony Messenger with the transport address of a new application.
require 'Symfony/Component/Messenger/autoload.php';
require 'Symfony/Component/Messenger/Bridge/Redis/autoload.php';

use Symfony\Component\Messenger\Bridge\Redis\Transport\RedisTransportFactory;
use Symfony\Component\Messenger\Envelope;
use Symfony\Component\Messenger\Stamp\DelayStamp;
use Symfony\Component\Messenger\Transport\Serialization\PhpSerializer;
use Symfony\Component\Messenger\Transport\TransportInterface;

function connect(array $options = []): TransportInterface
{
    $address = "redis://127.0.0.1:{$_SERVER['argv'][1]}/messages";
    return (new RedisTransportFactory())->createTransport($address, $options, new PhpSerializer());
}

function receive(TransportInterface $transport, string $expected): Envelope
{
    while (!$envelopes = $transport->get()) {
        usleep(20_000);
    }
    assert($envelopes[0]->getMessage()->name === $expected);
    return $envelopes[0];
}

$sender = connect();
foreach (['handled', 'rejected', 'interrupted', 'abandoned'] as $name) {
    $sender->send(new Envelope((object) ['name' => $name]));
}
$sender->send(new Envelope((object) ['name' => 'delayed'], [new DelayStamp(200)]));

$worker = connect();
$worker->ack(receive($worker, 'handled'));
$worker->reject(receive($worker, 'rejected'));
receive($worker, 'interrupted');

$restarted = connect();
$restarted->ack(receive($restarted, 'interrupted'));
receive($restarted, 'abandoned');

// By default, another consumer would claim the message only after an hour.
$other = connect(['consumer' => 'other', 'redeliver_timeout' => 0]);
$other->ack(receive($other, 'abandoned'));
$other->ack(receive($other, 'delayed'));
assert(connect()->get() === []);
echo "passed\n";
