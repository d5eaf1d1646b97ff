<?php

declare(strict_types=1);

namespace Jobs;

final class Job
{
    public function __construct(public readonly string $name)
    {
    }

    public function note(string $event): void
    {
        printf("%s %s at %d\n", $event, $this->name, (int) (microtime(true) * 1000));
    }
}
