<?php
// Usage: php -d zend.assertions=1 laravel.php PORT. Checks the cache and the queue with the settings of a new application.
require __DIR__ . '/laravel_app.php';

use Illuminate\Support\Facades\{Cache, Queue};

class RecordJob implements Illuminate\Contracts\Queue\ShouldQueue
{
    use Illuminate\Queue\InteractsWithQueue;

    public static array $completed = [];

    public function __construct(private string $name) {}

    public function handle(): void
    {
        if ($this->name === 'released' && $this->attempts() === 1) {
            $this->release();
        } else {
            self::$completed[] = $this->name;
        }
    }
}

Queue::push(new RecordJob('immediate'));
Queue::push(new RecordJob('released'));
Queue::later(1, new RecordJob('delayed'));

assert(Cache::put('user', ['name' => 'Ada'], 3600));
assert(Cache::get('user') === ['name' => 'Ada']);
assert(!Cache::add('user', 'other', 3600));
assert(Cache::putMany(['a' => 1, 'b' => 2], 3600));
assert(Cache::increment('a', 10) === 11);
assert(Cache::many(['a', 'b', 'c']) === ['a' => '11', 'b' => '2', 'c' => null]);
Cache::tags('pages')->put('home', 'html', 3600);
assert(Cache::tags('pages')->get('home') === 'html');
Cache::tags('pages')->flush();
assert(Cache::tags('pages')->get('home') === null);
$lock = Cache::lock('report', 3600);
assert($lock->get());
assert(!Cache::lock('report', 3600)->get());
Cache::flush();
assert(Cache::get('user') === null);
assert($lock->release());

assert(Queue::size() === 3);
while (Queue::size() > 0) {
    Queue::pop()?->fire();
    usleep(20_000);
}
sort(RecordJob::$completed);
assert(RecordJob::$completed === ['delayed', 'immediate', 'released']);
echo "passed\n";
