<?php

declare(strict_types=1);

namespace Jobs;

use Symfony\Bundle\FrameworkBundle\FrameworkBundle;
use Symfony\Component\Config\Loader\LoaderInterface;
use Symfony\Component\HttpKernel\Kernel as BaseKernel;

/** Reads messenger.yaml, which has the guide's settings, from the working directory. */
final class Kernel extends BaseKernel
{
    public function registerBundles(): iterable
    {
        return [new FrameworkBundle()];
    }

    public function registerContainerConfiguration(LoaderInterface $loader): void
    {
        $loader->load(getcwd() . '/messenger.yaml');
        $loader->load(__DIR__ . '/services.yaml');
    }

    public function getProjectDir(): string
    {
        return getcwd();
    }
}
