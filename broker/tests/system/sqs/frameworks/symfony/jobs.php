<?php

// The application for Symfony Messenger, with the libraries of Debian's packages.

declare(strict_types=1);

namespace Jobs;

use Symfony\Bundle\FrameworkBundle\Console\Application;
use Symfony\Component\Console\Input\StringInput;
use Symfony\Component\Messenger\Stamp\DelayStamp;

require 'Symfony/Bundle/FrameworkBundle/autoload.php';
require 'Symfony/Component/Messenger/autoload.php';
require 'Symfony/Component/Messenger/Bridge/AmazonSqs/autoload.php';
require __DIR__ . '/Handler.php';
require __DIR__ . '/Job.php';
require __DIR__ . '/Kernel.php';

$kernel = new Kernel('prod', false);
if ($argv[1] === 'work') {
    exit((new Application($kernel))->run(new StringInput('messenger:consume jobs')));
}

$kernel->boot();
$bus = $kernel->getContainer()->get('bus');
foreach (array_slice($argv, 2) as $name) {
    $job = new Job($name);
    $job->note('sending');
    $bus->dispatch($job, $name === 'delayed' ? [new DelayStamp(3000)] : []);
}
