<?php
// Usage: php -d zend.assertions=1 laravel_backlog.php PORT. Lets 10,000 jobs of 1 KB become due, and then runs them.
require __DIR__ . '/laravel_app.php';

use Illuminate\Support\Facades\Queue;

const JOBS = 10_000;

class CountJob
{
    public static array $completed = [];

    public function fire($job, array $data): void
    {
        self::$completed[$data['number']] = true;
        $job->delete();
    }
}

for ($number = 0; $number < JOBS; $number++) {
    Queue::later(0, 'CountJob', ['number' => $number, 'text' => base64_encode(random_bytes(600))], 'backlog');
}
while ($job = Queue::pop('backlog')) {
    $job->fire();
}
assert(count(CountJob::$completed) === JOBS && Queue::size('backlog') === 0);
echo "passed\n";
