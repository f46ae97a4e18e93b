<?php
// Creates a Laravel application with the settings of a new project. The first argument of the program is the Redis port.
require 'Illuminate/autoload.php';

use Illuminate\Support\Facades\Facade;

$server = ['host' => '127.0.0.1', 'password' => null, 'port' => $argv[1]];
$app = new Illuminate\Foundation\Application();
$app->instance('config', new Illuminate\Config\Repository([
    'database' => ['redis' => [
        'client' => 'phpredis',
        'options' => ['cluster' => 'redis', 'prefix' => 'laravel_database_'],
        'default' => $server + ['database' => '0'],
        'cache' => $server + ['database' => '1'],
    ]],
    'cache' => ['default' => 'redis', 'prefix' => 'laravel_cache', 'stores' => [
        'redis' => ['driver' => 'redis', 'connection' => 'cache', 'lock_connection' => 'default'],
    ]],
    'queue' => ['default' => 'redis', 'connections' => [
        'redis' => ['driver' => 'redis', 'connection' => 'default', 'queue' => 'default', 'retry_after' => 90],
    ]],
]));
foreach (['Redis', 'Cache', 'Bus', 'Queue'] as $component) {
    $app->register("Illuminate\\$component\\{$component}ServiceProvider");
}
Facade::setFacadeApplication($app);
