<?php

declare(strict_types=1);

namespace Jobs;

use RuntimeException;

final class Handler
{
    public function __invoke(Job $job): void
    {
        $job->note('started');
        $isFirstAttempt = !file_exists("$job->name.attempted");
        touch("$job->name.attempted");

        if ($job->name === 'doomed' || ($job->name === 'flaky' && $isFirstAttempt)) {
            throw new RuntimeException("$job->name fails");
        }
        if ($job->name === 'long') {
            sleep(35);
        }

        $job->note('finished');
    }
}
